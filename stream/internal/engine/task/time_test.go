package task_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

const ms = time.Millisecond

type stream = topology.Stream[string, string]

func pair(a, b string) string { return a + "+" + b }

func topic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

func (w *world) send(e event) {
	w.write(partition{e.Topic, e.Partition}, plan.Record{Key: []byte("any"), Value: []byte(e.Value), Timestamp: e.At})
}

func (w *world) expect(want []string) {
	w.t.Helper()
	if got := w.values("out"); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		w.t.Errorf("%d results, want %d:\n%q\n%q", len(got), len(want), got, want)
	}
}

// A stuck task never counts as idle, however long it is stuck, and even if it was idle before.
func TestBacklogIsNeverIdleness(t *testing.T) {
	for name, build := range map[string]func(events, rows func() *stream) *stream{"windows": finalCounts, "table": lookUp} {
		t.Run(name, func(t *testing.T) {
			top := byKey(build)
			input := randomInput(1, partitions)
			w := newWorld(t, top, rand.New(rand.NewPCG(1, 32)))
			w.settle(2 * idleTime)
			for _, e := range input {
				w.send(e)
			}
			w.settle(time.Hour, w.tasks[1])
			w.expect(nil)
			w.settle(time.Second)
			w.expect(undisturbed(t, top, input))
		})
	}
}

// Tasks learn at different times that a partition is idle. One that has not learned it yet still has to close its windows, so
// the next task must wait for it, although it has no unread records.
func TestTaskThatHasNotPassedAnIdlePartitionIsNotIdle(t *testing.T) {
	top := byKey(windowsOfWindows)
	input := randomInput(1, partitions-1)
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 32)))
	for _, e := range input {
		w.send(e)
	}
	w.settle(time.Second)
	w.settle(time.Hour, w.tasks[partitions:partitions+2]...) // two of the tasks with the first windows
	w.expect(nil)
	w.settle(time.Second)
	w.expect(undisturbed(t, top, input))
}

// A record that waits for the watermark of an earlier task is still on its way. A join must not take that input for empty
// while the watermark waits for an idle partition.
func TestJoinWaitsForResultsThatAnIdlePartitionHoldsBack(t *testing.T) {
	top := byKey(delayedLookUp)
	input := randomInput(1, partitions-1)
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 32)))
	for _, e := range input {
		w.send(e)
	}
	w.settle(time.Second)
	w.settle(2 * idleTime)
	w.expect(undisturbed(t, top, input))
	if w.surprises > 0 {
		t.Errorf("%d records were out of order", w.surprises)
	}
}

// A record that arrives after its turn counts as out of order, even if the task has restarted since.
func TestOutOfOrderAfterARestart(t *testing.T) {
	w := newWorld(t, byKey(lookUp), rand.New(rand.NewPCG(1, 1)))
	w.send(event{Topic: "events", Value: "k/order", At: 20})
	w.settle(time.Second)
	for _, p := range w.tasks {
		w.start(p)
	}
	w.send(event{Topic: "rows", Value: "k/price", At: 10})
	w.settle(time.Second)
	if w.surprises != 1 {
		t.Errorf("%d records were out of order, want 1", w.surprises)
	}
}

// If only one partition gets records, a join waits for a moment, and a window for the idle time. Then nothing is written.
func TestQuietPartitionsDelayResults(t *testing.T) {
	join := newWorld(t, byKey(lookUp), rand.New(rand.NewPCG(1, 1)))
	join.send(event{Topic: "events", Value: "k/order", At: 20})
	join.send(event{Topic: "rows", Value: "k/price", At: 10})
	join.settle(200 * ms)
	join.expect([]string{"k/order+k/price"})

	w := newWorld(t, byKey(finalCounts), rand.New(rand.NewPCG(1, 1)))
	w.send(event{Topic: "events", Value: "k/1", At: 10})
	w.send(event{Topic: "events", Value: "k/2", At: 70})
	w.settle(0)
	w.settle(idleTime - 2*time.Second)
	w.expect(nil)
	w.settle(2 * time.Second)
	w.expect([]string{"k 0 1"})
	written := fmt.Sprint(w.log, w.committed)
	w.settle(time.Hour)
	if fmt.Sprint(w.log, w.committed) != written {
		t.Error("an idle app has written something")
	}
	w.send(event{Topic: "events", Partition: 1, Value: "k/3", At: 20})
	w.settle(time.Second)
	if w.surprises != 1 {
		t.Errorf("%d records have found their window closed, want 1", w.surprises)
	}
}

// One record from the future does no harm, although a filter no longer keeps it from moving time. A table that changes
// seldom is still joined by the times of its rows.
func TestJumpsOfTime(t *testing.T) {
	const month = 31 * 24 * 3600_000
	w := newWorld(t, byKey(finalCounts), rand.New(rand.NewPCG(1, 1)))
	for n := range int32(partitions) {
		for _, e := range []event{{Value: "k/1", At: 10}, {Value: "end", At: 100 * month}, {Value: "k/2", At: 20}, {Value: "end", At: 100}} {
			e.Topic = "events"
			e.Partition = n
			w.send(e)
			w.settle(0)
		}
	}
	w.expect([]string{"k 0 6"})

	top := topology.New()
	joined := top.From(topic("events")).JoinTable(top.From(topic("rows")).ToTable("table"), pair)
	joined.To(topic("out"))
	w = newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	var want []string
	for n := range int64(9) {
		if n%3 == 0 {
			w.send(event{Topic: "rows", Value: fmt.Sprint("quarter ", n/3), At: n * month})
		}
		if n == 4 {
			w.send(event{Topic: "events", Value: "wrong clock", At: 100 * month})
			want = append(want, "wrong clock+quarter 1")
		}
		w.send(event{Topic: "events", Value: fmt.Sprint(n), At: n * month})
		want = append(want, fmt.Sprint(n, "+quarter ", n/3))
	}
	w.settle(time.Second)
	w.expect(want)
}

// A table that was imported after the events is found by all of them. Its later rows take their turn, also after a restart.
func TestLoadFirst(t *testing.T) {
	for seed := range uint64(4) {
		top := topology.New()
		byKey := func(name string, opts ...topology.SourceOption) *stream {
			s := top.From(topic(name), opts...)
			if seed%2 == 0 {
				return s
			}
			return s.SelectKey(keyOf).Repartition(name)
		}
		byKey("events").JoinTable(byKey("rows", topology.LoadFirst()).ToTable("table"), pair).To(topic("out"))
		w := newWorld(t, top, rand.New(rand.NewPCG(seed, 1)))
		w.send(event{Topic: "events", Value: "k/1", At: 10})
		w.send(event{Topic: "rows", Value: "k/replaced", At: 500})
		w.send(event{Topic: "rows", Value: "k/imported", At: 500})
		w.settle(time.Second)
		w.send(event{Topic: "rows", Value: "k/changed", At: 600})
		w.send(event{Topic: "events", Value: "k/2", At: 20})
		w.send(event{Topic: "events", Value: "k/3", At: 700})
		w.poll()
		for _, p := range w.tasks {
			w.start(p)
		}
		w.settle(time.Second)
		w.expect([]string{"k/1+k/imported", "k/2+k/imported", "k/3+k/changed"})
		if w.surprises > 0 {
			t.Errorf("%d records were out of order", w.surprises)
		}
	}
}

// Windows wait for the results of earlier ones that are open until the clock closes them, although their partitions are idle.
func TestResultsOfTheClockAreNotLate(t *testing.T) {
	top := topology.New()
	own := top.From(topic("events")).GroupByKey().Window(topology.Tumbling(50 * ms).Grace(0))
	first := describe(own.Count("n", topology.OnWindowClose(), topology.WallClock(10*idleTime)))
	all := first.Merge(top.From(topic("rows"))).GroupBy("all", func(string) string { return "all" })
	describe(all.Window(topology.Tumbling(200*ms).Grace(0)).Count("windows", topology.OnWindowClose())).To(topic("out"))
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	w.send(event{Topic: "events", At: 10})
	w.send(event{Topic: "events", Partition: 1, At: 20})
	w.send(event{Topic: "rows", Partition: 1, At: 1000})
	w.settle(25 * idleTime)
	w.expect([]string{"all 0 2"})
}

// Users do not see the stamps of repartition topics, and their own headers are never taken for stamps or watermark records.
func TestHeadersPassARepartition(t *testing.T) {
	top := topology.New()
	top.From(topic("events")).Repartition("plain").Repartition("sorted").Distinct("seen", ms).Repartition("last").To(topic("out"))
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	headers := plan.WatermarkHeaders(5, 5)
	w.write(partition{"events", 0}, plan.Record{Timestamp: 1, Headers: headers})
	w.write(partition{"events", 0}, plan.Record{Timestamp: 1})
	w.settle(time.Second)
	var got [][]plan.Header
	for n := range int32(partitions) {
		for _, r := range w.log[partition{"out", n}] {
			got = append(got, plan.WithoutHandover(r.Headers))
		}
	}
	if want := [][]plan.Header{headers, nil}; !reflect.DeepEqual(got, want) {
		t.Errorf("headers %q, want %q", got, want)
	}
}

// The records of a topic that the task itself writes are not ordered. They move the time of the task, but take no turn from the ordered records.
func TestOutOfOrderAfterARestartWithUnorderedInput(t *testing.T) {
	top := topology.New()
	from := func(topic string) *topology.Stream[string, string] {
		return top.From(topology.NewTopic(topic, serde.String, serde.String))
	}
	commands := top.From(topic("commands"), topology.Feedback()).Filter(func(string) bool { return false })
	commands.To(topology.NewTopic("commands", serde.String, serde.String))
	from("rows").Merge(from("others"), commands).ToTable("rows")
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	w.send(event{Topic: "rows", Value: "k/first", At: 20})
	w.settle(time.Second)
	w.send(event{Topic: "commands", Value: "k/open", At: 50})
	for _, step := range []struct{ at, surprises int }{{10, 1}, {30, 1}} {
		w.settle(time.Second)
		for _, p := range w.tasks {
			w.start(p)
		}
		w.send(event{Topic: "others", Value: "k/next", At: int64(step.at)})
		w.settle(time.Second)
		if w.surprises != step.surprises {
			t.Errorf("after a record of %d ms, %d records were out of order, want %d", step.at, w.surprises, step.surprises)
		}
	}
}

// A task that starts with a long backlog in its repartition topic closes windows as it goes, and not only at the end.
func TestWatermarksAreInTheBacklogOfARepartition(t *testing.T) {
	top := topology.New()
	describe(top.From(topic("events")).Repartition("again").GroupByKey().Window(topology.Tumbling(100*ms).Grace(0)).Count("n", topology.OnWindowClose())).To(topic("out"))
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	readers := w.tasks[partitions:]
	for at := int64(0); at < 3000; at += 5 {
		for n := range int32(partitions) {
			w.send(event{Topic: "events", Partition: n, At: at})
		}
		if at%100 == 0 {
			w.settle(0, readers...)
		}
	}
	for _, p := range readers {
		w.fetch(p, 0, 1000) // about half of it
		for w.run(p, 1000) > 0 {
		}
		w.commit(p)
	}
	if n := len(w.values("out")); n < 10 || n > 20 {
		t.Errorf("%d of 29 windows have closed, want about half", n)
	}
}
