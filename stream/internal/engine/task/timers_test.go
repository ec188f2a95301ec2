package task_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type record = topology.Record[string, string]

// remind forwards each record when its timer fires 1000 ms later, and "end" at once. Even and odd times have their own timers.
func remind(s *stream) *stream {
	out := topology.NewOutput("reminders", serde.String, serde.String)
	fire := func(c *topology.ProcessorContext, r *record) error { return out.Forward(c, "any", r.Value) }
	timers := []*topology.Timers[string, string]{
		topology.NewTimers("even", serde.String, serde.String, fire), topology.NewTimers("odd", serde.String, serde.String, fire),
	}
	return s.Process(topology.Processor[string, string]{
		Stores: []topology.ProcessorStore{timers[0], timers[1]}, Outputs: []topology.ProcessorOutput{out},
		Process: func(c *topology.ProcessorContext, r *record) error {
			if r.Value == "end" {
				return out.ForwardRecord(c, r)
			}
			return timers[r.Time.UnixMilli()%2].Set(c, r.Value, r.Time.Add(1000*ms), r.Value)
		},
	}).Output(out)
}

func timeOf(r *record) time.Time { return r.Time }

// One record makes hundreds of entries due. A task that is interrupted commits between them, and may crash there. They still
// fire once, in order, and before that record.
func TestBurstsYieldToCommits(t *testing.T) {
	for name, build := range map[string]func(events, rows *stream) *stream{
		"timers": func(events, _ *stream) *stream { return remind(events) },
		"delay": func(events, _ *stream) *stream {
			return events.Filter(func(v string) bool { return v == "end" }).Merge(events.Delay("delay", timeOf).Filter(func(v string) bool { return v != "end" }))
		},
		"waiting join": func(events, rows *stream) *stream {
			_, unmatched := events.JoinTableWithin("waiting", rows.ToTable("table"), 1000*ms, pair)
			return events.Filter(func(v string) bool { return v == "end" }).Merge(unmatched.Filter(func(v string) bool { return v != "end" }))
		},
	} {
		t.Run(name, func(t *testing.T) {
			top := topology.New()
			build(top.From(topic("events")), top.From(topic("rows"))).To(topic("out"))
			w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
			w.tasks = w.tasks[:1]
			var want []string
			for n := range int64(300) {
				want = append(want, fmt.Sprint(n))
				if name == "delay" {
					n = 0
				}
				w.send(event{Topic: "events", Value: want[len(want)-1], At: n})
			}
			w.settle(0)
			w.send(event{Topic: "events", Value: "end", At: endOfInput})
			if got := w.runInterrupted(w.tasks[0]); !slices.Equal(got, append(want, "end")) {
				t.Errorf("results %q", got)
			}
		})
	}
}

// runInterrupted runs a task that always has to yield, until it has written "end". It returns the output in order.
func (w *world) runInterrupted(p *process) (got []string) {
	w.interrupt.Store(true)
	for round := 0; !slices.Contains(got, "end") && round < 2000; round++ {
		w.now += 20
		w.poll()
		for source := range p.next {
			w.fetch(p, source, 10)
		}
		w.run(p, 1000)
		w.commit(p)
		before := len(got)
		got = got[:0]
		for n := range int32(partitions) {
			for _, r := range w.log[partition{"out", n}] {
				got = append(got, string(r.Value))
			}
		}
		if len(got) > before+10 {
			w.t.Fatalf("one commit has %d results", len(got)-before)
		}
		if round%7 == 0 {
			w.start(p)
		}
	}
	return got
}

// Timers that the watermark has passed are work in progress, although all offsets are committed.
func TestUnfinishedBurstIsInTheCheckpoint(t *testing.T) {
	top := topology.New()
	events := top.From(topic("events")).Filter(func(v string) bool { return v != "end" })
	remind(events.Repartition("again")).To(topic("out"))
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	for n := range int32(partitions) {
		for at := range int64(20) {
			w.send(event{Topic: "events", Partition: n, Value: fmt.Sprint(n, "/", at), At: at})
		}
	}
	w.settle(0)
	w.endInput()
	w.interrupt.Store(true)
	busy := func() (found bool) {
		for _, o := range w.committed {
			found = found || o.Checkpoint.Work.CallingSince != 0
		}
		return found
	}
	for round, fired := 0, 0; fired < 60 || busy(); round++ {
		w.poll()
		for _, p := range w.tasks {
			w.fetch(p, 0, 10)
			w.run(p, 1000)
			w.commit(p)
		}
		fired = len(w.values("out"))
		unreportedWork := fired > 0 && fired < 60 && !busy()
		if unreportedWork || round > 100 {
			t.Fatalf("%d timers have fired after %d rounds, and the commits report work: %v", fired, round, busy())
		}
	}
}

// rows returns the number of rows in the changelog of a store.
func (w *world) rows(store string) (count int) {
	for n := range int32(partitions) {
		present := map[string]bool{}
		for _, r := range w.log[partition{plan.ChangelogTopic(app, state.Spec{Name: store}), n}] {
			present[string(r.Key)] = true
			if r.Value == nil {
				delete(present, string(r.Key))
			}
		}
		count += len(present)
	}
	return count
}

// Whenever a task crashes, each waiting record leaves once, and each row expires.
func TestWaitingRecordsOverCrashes(t *testing.T) {
	slow.Extra(t)
	for seed := range slow.Rounds[uint64](2, 8) {
		random := rand.New(rand.NewPCG(seed, 7))
		w := newWorld(t, byKey(func(events, rows func() *stream) *stream {
			table := rows().ToTable("table", topology.TTL(10*ms))
			joined, unmatched := events().JoinTableWithin("waiting", table, 30*ms, func(event, _ string) string { return event })
			return joined.Merge(unmatched)
		}), random)
		var want []string
		for _, e := range randomInput(seed, partitions) {
			w.send(e)
			if e.Topic == "events" && e.Value != "end" {
				want = append(want, e.Value)
			}
		}
		for range 10_000 {
			w.step()
			if random.IntN(20) == 0 {
				w.start(w.tasks[random.IntN(len(w.tasks))])
			}
		}
		w.settle(2 * idleTime)
		slices.Sort(want)
		if !slices.Equal(w.values("out"), want) || w.rows("table") > 0 {
			t.Errorf("seed %d: %d of %d records have left, and %d rows are left", seed, len(w.values("out")), len(want), w.rows("table"))
		}
	}
}

// Rows written while the table had no TTL expire once a TTL is set, even if the table also had one earlier.
func TestTTLComesAndGoes(t *testing.T) {
	slow.Extra(t)
	table := func(opts ...topology.TableOption) *topology.Topology {
		top := topology.New()
		top.From(topic("rows")).ToTable("table", opts...)
		return top
	}
	w := newWorld(t, table(topology.TTL(1000*ms)), rand.New(rand.NewPCG(1, 1)))
	p := w.tasks[0]
	deploy := func(top *topology.Topology, prefix string, rows int, at int64) {
		built, err := top.Build()
		check(t, err)
		p.sub = plan.Open(built).Of(p.id)
		w.start(p)
		for n := range rows {
			w.write(partition{"rows", 0}, plan.Record{Key: fmt.Append(nil, prefix, n), Value: []byte("row"), Timestamp: at})
		}
	}
	deploy(table(topology.TTL(1000*ms)), "first", 10, 1)
	w.settle(0)
	deploy(table(), "second", 10_000, 2)
	w.settle(0)
	deploy(table(topology.TTL(1000*ms)), "third", 1, 3)
	w.interrupt.Store(true)
	w.commit(p) // it has read a part of the table
	w.interrupt.Store(false)
	deploy(table(topology.TTL(1000*ms)), "last", 1, 1003)
	w.settle(0)
	changes := slices.Clone(w.log[partition{plan.ChangelogTopic(app, state.Spec{Name: "table"}), 0}])
	last := slices.DeleteFunc(changes, func(r plan.Record) bool { return r.Value != nil })
	if n := w.rows("table"); n != 1 || !strings.HasPrefix(string(last[len(last)-1].Key), "third") {
		t.Errorf("%d rows are left, and the last one to expire was %s", n, last[len(last)-1].Key)
	}
}

// The windows of a partition that is far ahead do not fit into memory, and close together when the others catch up. The
// task commits between them, and may crash there.
func TestManyWindowsCloseInSteps(t *testing.T) {
	slow.Test(t)
	const records = 4000
	windows := func(w topology.Windows) func(events, _ func() *stream) *stream {
		return func(events, _ func() *stream) *stream {
			return describe(events().GroupByKey().Window(w).Count("n", topology.OnWindowClose()))
		}
	}
	for name, build := range map[string]func(events, _ func() *stream) *stream{
		"tumbling": windows(topology.Tumbling(5 * ms).Grace(0)), "session": windows(topology.Session(2 * ms).Grace(0)), "sliding": windows(topology.Sliding(2 * ms).Grace(0)),
	} {
		w := newWorld(t, byKey(build), rand.New(rand.NewPCG(1, 1)))
		w.cacheBytes = 50_000
		for n := range int64(records) {
			w.send(event{Topic: "events", Value: "k/", At: 10 + 5*n})
		}
		for _, p := range w.tasks {
			w.start(p)
		}
		w.settle(0)
		w.endInput()
		w.interrupt.Store(true)
		for round, closed := 0, 0; closed < records && round < 1000; round++ {
			for _, p := range w.tasks {
				w.fetch(p, 0, 100)
				w.run(p, 100)
				if round%4 == 3 {
					w.start(p)
				}
				before := closed
				w.commit(p)
				closed = len(w.log[partition{"out", 0}]) + len(w.log[partition{"out", 1}]) + len(w.log[partition{"out", 2}])
				if closed > before+records*9/10 {
					t.Fatalf("%s: one commit closes %d windows", name, closed-before)
				}
			}
		}
		w.interrupt.Store(false)
		w.settle(0)
		if len(w.values("out")) != records || len(slices.Compact(w.values("out"))) != records {
			t.Errorf("%s: %d results, want %d different ones", name, len(w.values("out")), records)
		}
	}
}

// endInput advances each partition of the events to endOfInput. That takes two records, because the first one makes a large step.
func (w *world) endInput() {
	for range 2 {
		w.sendToAll(event{Topic: "events", Value: "end", At: endOfInput})
	}
}
