package task_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// emitOpen processes the input, and then emits the open windows of all tasks but those of other processes. It returns the
// output of that last step.
func (w *world) emitOpen(elsewhere ...*process) (provisional []string) {
	w.settle(time.Second)
	var results task.Provisional
	for _, sub := range w.plan.FlowOrder() {
		for _, p := range w.tasks {
			if p.id.SubTopology != sub || slices.Contains(elsewhere, p) {
				continue
			}
			check(w.t, p.EmitOpen(&results))
			for to, records := range p.written {
				if to.topic != "out" && to.topic != "loop" {
					w.t.Errorf("provisional results have changed topic %s", to.topic)
				}
				for _, r := range records {
					provisional = append(provisional, string(r.Value))
				}
			}
			w.commit(p)
		}
	}
	results.Finish(w.warn)
	return provisional
}

// table returns the last value of each key in the output.
func (w *world) table() map[string]string {
	rows := map[string]string{}
	for n := range int32(partitions) {
		for _, r := range w.log[partition{"out", n}] {
			rows[string(r.Key)] = string(r.Value)
		}
	}
	return rows
}

// perWindow gives each window a key of its own.
func perWindow(counts *topology.WindowedTable[string, int64]) *stream {
	return counts.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return fmt.Sprint(k.Key, " ", k.Start), fmt.Sprint(n)
	})
}

const grace = 15

// byKey returns a topology that repartitions the events and rows by the keys in their values, and writes the results of build.
func byKey(build func(events, rows func() *stream) *stream) *topology.Topology {
	top := topology.New()
	input := func(name string) func() *stream {
		return func() *stream {
			s := top.From(topic(name)).Filter(func(v string) bool { return v != "end" })
			return s.SelectKey(keyOf).Repartition(name + "-by-key")
		}
	}
	build(input("events"), input("rows")).To(topic("out"))
	return top
}

func countWindows(s *stream) *topology.WindowedTable[string, int64] {
	return s.GroupByKey().Window(topology.Tumbling(50*ms).Grace(grace*ms)).Count("n", topology.OnWindowClose())
}

// sumUp adds up results in longer windows, behind a repartition.
func sumUp(name string, counts *topology.WindowedTable[string, int64], size time.Duration, opts ...topology.WindowOption) *topology.WindowedTable[string, int64] {
	all := counts.Stream().GroupBy(name+"-all", func(int64) string { return "all" })
	return all.Window(topology.Tumbling(size).Grace(0)).Reduce(name, func(a, b int64) int64 { return a + b }, opts...)
}

func leftJoin(events, rows func() *stream) *stream {
	return events().LeftJoin("join", rows(), topology.Within(10*ms).Grace(grace*ms), func(a, b string, _ bool) string { return pair(a, b) })
}

var provisionalCases = map[string]func(events, rows func() *stream) *stream{
	"three levels": func(events, _ func() *stream) *stream {
		return perWindow(sumUp("third", sumUp("second", countWindows(events()), 200*ms, topology.OnWindowClose()), 400*ms, topology.OnWindowClose()))
	},
	"total of sessions": func(events, _ func() *stream) *stream {
		sessions := events().GroupByKey().Window(topology.Session(20*ms).Grace(grace*ms)).Count("n", topology.OnWindowClose())
		return perWindow(sumUp("total", sessions, time.Hour))
	},
	"count of a left join": func(events, rows func() *stream) *stream {
		return perWindow(leftJoin(events, rows).GroupByKey().Window(topology.Tumbling(400*ms).Grace(0)).Count("n", topology.OnWindowClose()))
	},
}

// Provisional results are those that the windows would have if they closed, and they leave no trace: a run that stops in the
// middle ends with the same rows.
func TestRunsOverPartsOfTheInput(t *testing.T) {
	slow.Extra(t)
	for name, build := range provisionalCases {
		for seed := range slow.Rounds[uint64](1, 5) {
			input := randomInput(seed, partitions)
			open := slices.DeleteFunc(slices.Clone(input), func(e event) bool { return e.Value == "end" })
			run := func(parts ...[]event) map[string]string {
				w := newWorld(t, byKey(build), rand.New(rand.NewPCG(seed, 3)))
				for _, part := range parts {
					for _, e := range part {
						w.send(e)
					}
					if provisional := w.emitOpen(); len(w.warnings) > 0 || (len(provisional) == 0 && part[len(part)-1].Value != "end") {
						t.Errorf("%s: %d provisional results, warnings %q", name, len(provisional), w.warnings)
					}
					p := w.tasks[w.IntN(len(w.tasks))]
					if seed%2 == 0 {
						w.start(p)
					}
				}
				return w.table()
			}
			half := len(open) / 2
			closed := run(input)
			for how, got := range map[string]map[string]string{
				"one run": run(open), "two runs": run(open[:half], open[half:]), "closed later": run(open[:half], input[half:]),
			} {
				if !maps.Equal(got, closed) {
					t.Errorf("%s, seed %d, %s:\n%v\nwant\n%v", name, seed, how, got, closed)
				}
			}
		}
	}
}

// Where provisional results would do harm or cannot go, the operator says so, and other branches still get them.
func TestLimitsOfProvisionalResults(t *testing.T) {
	counts := func(top *topology.Topology) *stream {
		s := perWindow(countWindows(top.From(topic("events"))))
		s.To(topic("out"))
		return s
	}
	join := func(top *topology.Topology) *stream {
		from := func(name string) func() *stream { return func() *stream { return top.From(topic(name)) } }
		return leftJoin(from("events"), from("rows"))
	}
	for _, c := range []struct {
		build           func(*topology.Topology)
		output, warning string
	}{
		{func(top *topology.Topology) { join(top).To(topic("out")) }, "", "join: the input has ended, but records that still wait"},
		{func(top *topology.Topology) {
			join(top).To(topology.NewTopic("out", serde.String, serde.String, topology.Compacted()))
		}, "a+", ""},
		{func(top *topology.Topology) { counts(top).Delay("delay", timeOf) }, "1", "n-for-delay.repartition: the input has ended"},
		{func(top *topology.Topology) {
			counts(top).MapValuesAsync("calls", func(context.Context, *record) (string, error) { panic("called") })
		}, "1", "calls cannot be undone"},
		{func(top *topology.Topology) {
			counts(top).To(topic("loop"))
			top.From(topic("loop")).GroupByKey().Count("again")
		}, "1 1", ""},
		{func(top *topology.Topology) { counts(top).Repartition("away").ToTable("table") }, "1", "away: the input has ended"},
	} {
		top := topology.New()
		c.build(top)
		w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
		w.send(event{Topic: "events", Value: "a", At: 10})
		output := strings.Join(w.emitOpen(w.tasks[1:]...), " ")
		warnings := strings.Join(w.warnings, "\n")
		unexpectedWarning := c.warning == "" && warnings != ""
		if output != c.output || !strings.Contains(warnings, c.warning) || unexpectedWarning {
			t.Errorf("output %q and warnings %q, want %q and %q", output, warnings, c.output, c.warning)
		}
	}
}
