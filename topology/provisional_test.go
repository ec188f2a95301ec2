package topology_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Provisional results equal the final ones if no more records come, and do not replace them.
func TestEmitOpen(t *testing.T) {
	builds := clocks()
	builds["suppressed until closing"] = func(top *topology.Topology) {
		counts := topology.Count("n", topology.From(top, in).GroupByKey().Window(topology.Tumbling(10*ms)))
		topology.To(counts.Suppress("final", topology.UntilWindowCloses()).Stream(), topology.NewTopic("out", readable, serde.Int64))
	}
	for name, build := range builds {
		if !strings.Contains(name, "closing") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			top := topology.New()
			build(top)
			d := newDriver(t, top)
			d.send("in", rec("a", "1", 103), rec("b", "1", 103), rec("a", "2", 103))
			d.commit()
			d.restart()
			if err := d.tasks[0].processor.EmitOpen(); err != nil || len(d.output) < 2 {
				t.Fatalf("output %q, error %v", d.output, err)
			}
			provisional := slices.Clone(d.output)
			d.output = nil
			d.send("in", rec("z", "1", 1000))
			d.commit()
			d.expect(provisional...)
		})
	}
}

func TestRollupsReportTheirOpenWindows(t *testing.T) {
	top := topology.New()
	first := topology.Count("first", topology.From(top, in).GroupByKey().Window(topology.Tumbling(10*ms)), topology.OnWindowClose())
	all := topology.GroupBy("all", first.Stream(), serde.String, func(int64) string { return "all" })
	second := topology.Count("second", all.Window(topology.Tumbling(100*ms)), topology.OnWindowClose())
	topology.To(second.Stream(), topology.NewTopic("out", readable, serde.Int64))
	d := newDriver(t, top)
	d.send("in", rec("a", "", 1), rec("a", "", 11))
	d.commit()
	for _, task := range d.tasks {
		if err := task.processor.EmitOpen(); err != nil {
			t.Fatal(err)
		}
	}
	d.commit()
	if d.expect(); len(d.warnings) != 2 {
		t.Errorf("warnings %q, want one of each operator", d.warnings)
	}
}
