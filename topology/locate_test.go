package topology_test

import (
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Each function locates itself in its own stack trace, as the monitor would if the function hung.
func TestStackTraceNamesOperatorAndRecord(t *testing.T) {
	var d *driver
	found := map[string]bool{}
	here := func(function string) {
		at := d.tasks[0].processor.Locate(string(debug.Stack()))
		found[fmt.Sprintf("%s: %s %s@%d", function, at.Operator, at.Topic, at.Offset)] = true
	}
	step := func(s *stream, name string) *stream {
		return s.MapValues(func(v string) string { here(name); return v }, topology.Named(name))
	}
	type record = topology.Record[string, string]
	forwarded := topology.NewOutput("forwarded", serde.String, serde.String)
	timers := topology.NewTimers("timers", serde.String, serde.String, func(*topology.ProcessorContext, *record) error {
		here("timer")
		return nil
	})

	top := topology.New()
	source := top.From(in, topology.EventTime(func(v string) time.Time { here("time"); return time.UnixMilli(int64(len(v))) }))
	fork := step(step(source, "first").InOrder(), "second")
	step(step(fork, "left"), "last").To(out)
	table := fork.GroupByKey().Reduce("longest", func(_, v string) string { here("reducer"); return v })
	table.MapValues(func(v string) string { here("flush"); return v }, topology.Named("result")).To(out)
	rows := top.From(topology.NewTopic("rows", serde.String, serde.String)).ToTable("table")
	fork.JoinTable(rows, func(v, _ string) string { here("joiner"); return v }, topology.Named("join")).To(out)
	step(fork.Process(topology.Processor[string, string]{
		Process: func(c *topology.ProcessorContext, r *record) error {
			if err := forwarded.Forward(c, r.Key, r.Value); err != nil {
				return err
			}
			here("processor")
			return timers.Set(c, r.Key, r.Time.Add(time.Millisecond), r.Value)
		},
		Stores: []topology.ProcessorStore{timers}, Outputs: []topology.ProcessorOutput{forwarded},
	}, topology.Named("watch")).Output(forwarded), "side").To(out)

	want := []string{
		"first: first in@737", "flush: result @0", "joiner: join in@737", "last: last in@737", "left: left in@737", "processor: watch in@737",
		"reducer: longest in@737", "second: second in@737", "side: side in@737", "time: in in@737", "timer: watch @0",
	}
	for _, mode := range []string{"plain", "observed", "isolating"} {
		d = newDriver(t, top)
		d.send("rows", rec("k", "row", 0))
		d.send("in", rec("k", "a", 0))
		d.commit()
		d.isolating = mode == "isolating"
		d.restart()
		task := d.tasks[0]
		if mode == "observed" {
			task.processor.Observe(plan.Observation{Elapsed: func() time.Duration { return 0 }})
		}
		clear(found)
		input := slices.IndexFunc(task.part.Sources, func(s plan.Source) bool { return s.Name == "in" })
		if _, err := task.processor.Process(input, []plan.Record{{Key: []byte("k"), Value: []byte("longer"), Offset: 737}}); err != nil {
			t.Fatal(err)
		}
		d.commit()
		if got := slices.Sorted(maps.Keys(found)); !slices.Equal(got, want) {
			t.Errorf("%s: got\n%s\nwant\n%s", mode, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}
