package task_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
)

// Orders are joined with prices, and one of the two topics has records with wrong dates. That topic arrives in small
// chunks, so some chunks end with a wrong date, while the other topic has been fetched completely.
func TestWrongDateAtTheEndOfAChunk(t *testing.T) {
	const twoMonths = 62 * 24 * 3600_000
	for _, affected := range []string{"events", "rows"} {
		for chunk := 1; chunk <= 4; chunk++ {
			t.Run(fmt.Sprintf("%s in chunks of %d", affected, chunk), func(t *testing.T) {
				top := topology.New()
				top.From(topic("events")).JoinTable(top.From(topic("rows")).ToTable("table"), pair).To(topic("out"))
				w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))

				var want []string
				for n := range int64(12) {
					price := fmt.Sprint("price ", n)
					w.send(event{Topic: "rows", Value: price, At: 10 * n})
					w.send(event{Topic: "events", Value: fmt.Sprint(n), At: 10*n + 5})
					want = append(want, fmt.Sprint(n, "+", price))
					if n%4 == 1 {
						w.send(event{Topic: affected, Value: price, At: twoMonths})
						if affected == "events" {
							want = append(want, price+"+"+price)
						}
					}
				}

				for range 100 {
					w.now += 60
					w.poll()
					for _, p := range w.tasks {
						for source, spec := range p.sub.Sources {
							if spec.Name == affected {
								w.fetch(p, source, chunk)
							} else {
								w.fetch(p, source, 1000)
							}
						}
						for w.run(p, 1000) > 0 {
							w.commit(p)
						}
					}
				}
				w.settle(time.Second)
				w.expect(want)
				if w.surprises > 0 {
					t.Errorf("%d records were counted as out of order", w.surprises)
				}
			})
		}
	}
}

// A minute's sales are final ten seconds later. One sale comes from a clock that is five minutes fast, and is the last record for
// a second. The sales after it must count, in a live run just as in a backlog.
func TestFastClockClosesNoWindows(t *testing.T) {
	const noon = 12 * 3600_000
	for name, build := range map[string]func(events *stream) *stream{
		"in one task":          func(events *stream) *stream { return events },
		"behind a repartition": func(events *stream) *stream { return events.SelectKey(keyOf).Repartition("keys") },
	} {
		for _, pause := range []time.Duration{0, time.Second, 10 * time.Second} {
			t.Run(fmt.Sprint(name, ", with a pause of ", pause), func(t *testing.T) {
				top := topology.New()
				build(top.From(topic("events"))).GroupByKey().Window(topology.Tumbling(time.Minute).Grace(10*time.Second)).
					Reduce("minutes", pair, topology.OnWindowClose()).Stream().
					Map(func(_ topology.WindowedKey[string], sales string) (string, string) { return "all", sales }).To(topic("out"))
				w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
				w.believeUntil(noon)

				w.sendToAll(event{Topic: "events", Value: "other/", At: noon - 120_000})
				w.sendToAll(event{Topic: "events", Value: "other/", At: noon - 120_000})
				w.send(event{Topic: "events", Value: "k/fast", At: noon + 300_000})
				if pause > 0 {
					w.settle(pause)
				}
				w.send(event{Topic: "events", Value: "k/a", At: noon + 1})
				w.send(event{Topic: "events", Value: "k/b", At: noon + 2})
				w.settle(time.Second)
				w.send(event{Topic: "events", Value: "other/", At: noon + 600_000})
				w.settle(3 * idleTime)

				if got := w.values("out"); !slices.Contains(got, "k/a+k/b") || !slices.Contains(got, "k/fast") {
					t.Errorf("the results are %q, want k/a+k/b and k/fast among them", got)
				}
				namesRecord := func(warning string) bool { return strings.Contains(warning, "events-0@2") }
				if !slices.ContainsFunc(w.warnings, namesRecord) {
					t.Errorf("no warning names the fast record: %q", w.warnings)
				}
				if waitsLongEnough := pause < 3*time.Second; waitsLongEnough && w.surprises > 0 {
					t.Errorf("%d records were counted as out of order", w.surprises)
				}
			})
		}
	}
}

// A topic that changes rarely must not wait for its next record.
func TestLastRecordAfterAGapRunsAtOnceAndClosesWindowsWhenIdle(t *testing.T) {
	const fortyDays = 40 * 24 * 3600_000
	top := topology.New()
	events := top.From(topic("events"))
	events.Distinct("seen", time.Hour).To(topic("out"))
	events.GroupByKey().Window(topology.Tumbling(time.Hour)).Reduce("hours", pair, topology.OnWindowClose()).Stream().
		Map(func(_ topology.WindowedKey[string], values string) (string, string) { return "all", "closed " + values }).To(topic("out"))
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	w.believeUntil(fortyDays)

	w.send(event{Topic: "events", Value: "old", At: 1})
	w.send(event{Topic: "events", Value: "new", At: fortyDays})
	w.settle(time.Second)
	w.expect([]string{"old", "new"})
	w.settle(2 * idleTime)
	w.expect([]string{"old", "new", "closed old"})
}

// believeUntil restarts the tasks with a clock that shows an event time.
func (w *world) believeUntil(present int64) {
	w.present = func() int64 { return present }
	for _, p := range w.tasks {
		w.start(p)
	}
}

// sendToAll writes a record to each partition.
func (w *world) sendToAll(e event) {
	for e.Partition = range int32(partitions) {
		w.send(e)
	}
}

// A price's first record is fetched, but the transaction marker after it isn't yet. The later order must not overtake the price.
func TestStepThatAwaitsItsChunkIsNotOvertaken(t *testing.T) {
	top := topology.New()
	top.From(topic("events")).JoinTable(top.From(topic("rows")).ToTable("table"), pair).To(topic("out"))
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	w.send(event{Topic: "rows", Value: "price", At: 1})
	w.send(event{Topic: "events", Value: "order", At: 2})
	p := w.tasks[0]
	for source, spec := range p.sub.Sources {
		if spec.Name == "rows" {
			p.Add(source, w.log[partition{"rows", 0}], 1, -1)
			p.next[source] = 1
		} else {
			w.fetch(p, source, 1)
		}
	}
	for range 10 {
		w.now += 60
		w.poll()
		w.run(p, 1000)
	}
	w.settle(time.Second)
	w.expect([]string{"order+price"})
}

// A record that is three hours fast is the last one for a whole night. It must not close windows once it is only an hour ahead.
func TestRejectedStepStaysRejected(t *testing.T) {
	const hour = 3600_000
	top := topology.New()
	top.From(topic("events")).GroupByKey().Window(topology.Tumbling(time.Hour)).Reduce("hours", pair, topology.OnWindowClose()).Stream().
		Map(func(_ topology.WindowedKey[string], values string) (string, string) { return "all", values }).To(topic("out"))
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	w.believeUntil(0)
	w.send(event{Topic: "events", Value: "evening", At: 1})
	w.send(event{Topic: "events", Value: "fast", At: 3*hour + hour/2})
	w.settle(2 * idleTime)

	w.believeUntil(2*hour + hour*3/4)
	w.settle(2 * idleTime)
	w.send(event{Topic: "events", Value: "morning", At: 2*hour + hour*3/4})
	w.believeUntil(5 * hour)
	w.send(event{Topic: "events", Value: "noon", At: 5 * hour})
	w.settle(2 * idleTime)
	w.expect([]string{"evening", "fast", "morning"})
}
