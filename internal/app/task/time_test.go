package task_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/timecase"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

const ms = time.Millisecond

type (
	stream = topology.Stream[string, string]
	event  = timecase.Event
)

func pair(a, b string) string { return a + "+" + b }

func topic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

func (w *world) send(e event) {
	w.write(partition{e.Topic, e.Partition}, plan.Record{Key: []byte("any"), Value: []byte(e.Value), Timestamp: e.At})
}

func (w *world) expect(want []string) {
	w.t.Helper()
	if difference := timecase.Difference(w.values("out"), want); difference != "" {
		w.t.Error(difference)
	}
}

// Final results depend only on the input: not on the speed of tasks, their commits and crashes, the size of caches and of
// sorters, or on whether the input is a backlog.
func TestResultsEqualTheBatch(t *testing.T) {
	for seed := range uint64(len(timecase.Operators) * slow.Size(3, 9)) {
		pace := []string{"backlog", "live", "backlog with an empty partition"}[int(seed)/len(timecase.Operators)%3]
		used, wait := int32(partitions), time.Second
		if pace == "backlog with an empty partition" {
			used, wait = partitions-1, 3*idleTime
		}
		c := timecase.Generate(seed, used)
		t.Run(fmt.Sprint(seed, "/", c.Name(), "/", pace), func(t *testing.T) {
			w := newWorld(t, c.Topology(""), rand.New(rand.NewPCG(seed, 1)))
			if used < partitions {
				w.settle(2 * idleTime) // all partitions are idle when the backlog arrives
			}
			for i, e := range c.Input {
				for pace == "live" && i > 0 && e.Reached > c.Input[i-1].Reached && w.IntN(30) > 0 {
					w.step()
				}
				w.send(e)
			}
			for range w.IntN(3000) {
				w.step()
			}
			w.settle(wait)
			if w.expect(c.Results()); w.surprises > 0 {
				t.Errorf("%d records were out of order or found their window closed", w.surprises)
			}
		})
	}
}

// A task that is stuck is not idle, however long that takes, and although it was idle before.
func TestBacklogIsNeverIdleness(t *testing.T) {
	for _, name := range []string{"hopping", "table"} {
		t.Run(name, func(t *testing.T) {
			c := timecase.Case{Operator: name, Stages: []string{"another key"}, Input: timecase.Generate(1, partitions).Input}
			w := newWorld(t, c.Topology(""), rand.New(rand.NewPCG(1, 32)))
			w.settle(2 * idleTime)
			for _, e := range c.Input {
				w.send(e)
			}
			w.settle(time.Hour, w.tasks[1])
			w.expect(nil)
			w.settle(time.Second)
			w.expect(c.Results())
		})
	}
}

// Tasks learn at different times that a partition is idle. One that has not learned it yet still has to close its windows, so
// the next task must wait for it, although it has no unread records.
func TestTaskThatHasNotPassedAnIdlePartitionIsNotIdle(t *testing.T) {
	c := timecase.Case{Operator: "second window without grace", Input: timecase.Generate(1, partitions-1).Input}
	w := newWorld(t, c.Topology(""), rand.New(rand.NewPCG(1, 32)))
	for _, e := range c.Input {
		w.send(e)
	}
	w.settle(time.Second)
	w.settle(time.Hour, w.tasks[partitions:partitions+2]...) // two of the tasks with the first windows
	w.expect(nil)
	w.settle(time.Second)
	w.expect(c.Results())
}

// A record that waits for the watermark of an earlier task is still on its way. A join must not take that input for empty
// while the watermark waits for an idle partition.
func TestJoinWaitsForResultsThatAnIdlePartitionHoldsBack(t *testing.T) {
	c := timecase.Case{Stages: []string{"delay"}, Operator: "table", Input: timecase.Generate(1, partitions-1).Input}
	w := newWorld(t, c.Topology(""), rand.New(rand.NewPCG(1, 32)))
	for _, e := range c.Input {
		w.send(e)
	}
	w.settle(time.Second)
	w.settle(2 * idleTime)
	if w.expect(c.Results()); w.surprises > 0 {
		t.Errorf("%d records were out of order", w.surprises)
	}
}

// A record that comes after its turn is counted, also if the task has started again since that turn.
func TestOutOfOrderAfterARestart(t *testing.T) {
	w := newWorld(t, timecase.Case{Operator: "table"}.Topology(""), rand.New(rand.NewPCG(1, 1)))
	w.send(event{Topic: "events", Value: "k/order", At: 20})
	w.settle(time.Second)
	for _, p := range w.tasks {
		w.start(p)
	}
	w.send(event{Topic: "rows", Value: "k/price", At: 10})
	if w.settle(time.Second); w.surprises != 1 {
		t.Errorf("%d records were out of order, want 1", w.surprises)
	}
}

// If only one partition gets records, a join waits for a moment, and a window for the idle time. Then nothing is written.
func TestQuietPartitionsDelayResults(t *testing.T) {
	join := newWorld(t, timecase.Case{Operator: "table"}.Topology(""), rand.New(rand.NewPCG(1, 1)))
	join.send(event{Topic: "events", Value: "k/order", At: 20})
	join.send(event{Topic: "rows", Value: "k/price", At: 10})
	join.settle(200 * ms)
	join.expect([]string{"k/order+k/price"})

	w := newWorld(t, timecase.Case{Operator: "final counts"}.Topology(""), rand.New(rand.NewPCG(1, 1)))
	w.send(event{Topic: "events", Value: "k/1", At: 10})
	w.send(event{Topic: "events", Value: "k/2", At: 70})
	w.settle(0)
	w.settle(idleTime - 2*time.Second)
	w.expect(nil)
	w.settle(2 * time.Second)
	w.expect([]string{"k 0 1"})
	written := fmt.Sprint(w.log, w.committed)
	if w.settle(time.Hour); fmt.Sprint(w.log, w.committed) != written {
		t.Error("an idle app has written something")
	}
	w.send(event{Topic: "events", Partition: 1, Value: "k/3", At: 20})
	if w.settle(time.Second); w.surprises != 1 {
		t.Errorf("%d records have found their window closed, want 1", w.surprises)
	}
}

// One record from the future does no harm, although a filter no longer keeps it from moving time. A table that changes
// seldom is still joined by the times of its rows.
func TestJumpsOfTime(t *testing.T) {
	const month = 31 * 24 * 3600_000
	w := newWorld(t, timecase.Case{Operator: "final counts"}.Topology(""), rand.New(rand.NewPCG(1, 1)))
	for n := range int32(partitions) {
		for _, e := range []event{{Value: "k/1", At: 10}, {Value: "end", At: 100 * month}, {Value: "k/2", At: 20}, {Value: "end", At: 100}} {
			e.Topic, e.Partition = "events", n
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
			return s.SelectKey(timecase.KeyOf).Repartition(name)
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
		if w.expect([]string{"k/1+k/imported", "k/2+k/imported", "k/3+k/changed"}); w.surprises > 0 {
			t.Errorf("%d records were out of order", w.surprises)
		}
	}
}

// A sub-topology that feeds itself must not wait for itself, and its windows still get a watermark.
func TestSubTopologyThatFeedsItself(t *testing.T) {
	random := rand.New(rand.NewPCG(2, 32))
	top := topology.New()
	events := top.From(topic("events")).Filter(func(v string) bool { return v != "end" })
	regrouped := events.SelectKey(timecase.KeyOf).Repartition("by-key")
	joined := regrouped.LeftJoinTable(events.ToTable("table"), func(v, _ string, _ bool) string { return v })
	timecase.Operators["hopping"].Build(func() *stream { return joined }, nil).To(topic("out"))
	w := newWorld(t, top, random)
	c := timecase.Case{Operator: "hopping", Input: timecase.Generate(2, partitions).Input}
	for _, e := range c.Input {
		w.send(e)
	}
	for range 2000 {
		w.step()
	}
	w.settle(0)
	w.expect(c.Results())
}

// A task whose windows will close by the clock is not idle, so the windows behind it wait for its results.
func TestResultsOfTheClockAreNotLate(t *testing.T) {
	top := topology.New()
	own := top.From(topic("events")).GroupByKey().Window(topology.Tumbling(50 * ms))
	first := timecase.Describe(own.Count("n", topology.OnWindowCloseOrIdle(10*idleTime)))
	all := first.GroupBy("all", func(string) string { return "all" })
	timecase.Describe(all.Window(topology.Tumbling(200*ms)).Count("windows", topology.OnWindowClose())).To(topic("out"))
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	w.send(event{Topic: "events", At: 10})
	w.send(event{Topic: "events", Partition: 1, At: 20})
	w.send(event{Topic: "events", Partition: 1, At: 1000})
	w.settle(5 * idleTime)
	w.expect(nil)
	w.settle(20 * idleTime)
	w.expect([]string{"all 0 2"})
}

// Users do not see the stamps of repartition topics, and their own headers are never taken for stamps or watermark records.
func TestHeadersPassARepartition(t *testing.T) {
	top := topology.New()
	top.From(topic("events")).Repartition("plain").Repartition("sorted").Distinct("seen", ms).Repartition("last").To(topic("out"))
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	headers := plan.WatermarkRecord{Watermark: plan.Watermark{Time: 5}, Writers: 1}.Headers()
	w.write(partition{"events", 0}, plan.Record{Timestamp: 1, Headers: headers})
	w.write(partition{"events", 0}, plan.Record{Timestamp: 1})
	w.settle(time.Second)
	var got [][]plan.Header
	for n := range int32(partitions) {
		for _, r := range w.log[partition{"out", n}] {
			got = append(got, r.Headers)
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
		if w.settle(time.Second); w.surprises != step.surprises {
			t.Errorf("after a record of %d ms, %d records were out of order, want %d", step.at, w.surprises, step.surprises)
		}
	}
}
