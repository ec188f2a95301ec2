package topology_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Late records are returned unchanged and at once. With hopping windows, a record is late only if
// all of its windows are closed.
func TestLate(t *testing.T) {
	for _, windows := range []topology.Windows{
		topology.Tumbling(10 * ms).Grace(0), topology.Hopping(10*ms, 5*ms).Grace(0), topology.Session(9 * ms).Grace(7 * ms), topology.Sliding(9 * ms).Grace(10 * ms),
	} {
		for _, options := range [][]topology.WindowOption{nil, {topology.OnWindowClose()}} {
			top := topology.New()
			group := top.From(in).GroupByKey().Window(windows)
			group.Count("n", options...)
			group.Late().To(strings2("late"))
			d := newDriver(t, top)
			for range 2 {
				d.send("in", rec("a", "on time", 29), rec("a", "too late", 4), rec("b", "in time", 22), rec("c", "much too late", 5))
				d.expect("late: a=too late @4", "late: c=much too late @5", "dropped by n: late", "dropped by n: late")
				d.commit()
				d.expect()
				d.restart()
			}
		}
	}
}

// Late records can be counted with windows that have more grace.
func TestLateIsAggregatedAgain(t *testing.T) {
	top := topology.New()
	group := top.From(in).GroupBy("by-value", func(v string) string { return v }).Window(topology.Tumbling(10 * ms).Grace(0))
	group.Count("n")
	late := group.Late()
	again := late.GroupByKey().Window(topology.Tumbling(10 * ms).Grace(51 * ms)).Count("again")
	again.To(topology.NewTopic("out", serde.Windowed(serde.String, 10*ms), serde.Int64))
	d := newDriver(t, top)
	for n := range 8 {
		d.send("in", rec(fmt.Sprint(n), "x", int64(60-8*n)))
	}
	d.commit()
	d.expect("out: x#50=#1 @52", "out: x#40=#1 @44", "out: x#30=#1 @36", "out: x#20=#2 @28", "out: x#10=#1 @12", "out: x#0=#1 @4",
		"dropped by n: late", "dropped by n: late", "dropped by n: late", "dropped by n: late", "dropped by n: late", "dropped by n: late", "dropped by n: late")
}

func TestLateMistakes(t *testing.T) {
	top := topology.New()
	top.From(in).GroupByKey().Window(topology.Tumbling(10 * ms)).Late()
	if _, err := top.Build(); err == nil || !strings.Contains(err.Error(), "Late is called before the group is aggregated") {
		t.Errorf("err = %v", err)
	}
}
