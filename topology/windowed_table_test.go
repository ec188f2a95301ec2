package topology_test

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func finalCounts(top *topology.Topology, w topology.Windows) *topology.WindowedTable[string, int64] {
	return top.From(in).GroupByKey().Window(w).Count("n", topology.OnWindowClose())
}

func plus(a, b int64) int64 { return a + b }

// The long window closes with its last short one, and neither Rewindow nor DropWindow needs a repartition topic.
func TestRewindowAndDropWindow(t *testing.T) {
	top := topology.New()
	short := finalCounts(top, topology.Tumbling(10*ms).Grace(2*ms))
	short.Rewindow(topology.Tumbling(20*ms)).Reduce("long", plus, topology.OnWindowClose()).To(topology.NewTopic("long", readable, serde.Int64))
	short.DropWindow().ToTable("latest").To(counts)
	if n := len(content(t, top).SubTopologies); n != 1 {
		t.Fatalf("the plan has %d sub-topologies, want 1", n)
	}
	d := newDriver(t, top)
	d.send("in", rec("a", "", 1), rec("a", "", 2), rec("a", "", 15), rec("b", "", 21))
	d.commit()
	d.expect("counts: a=#2 @2")
	d.restart()
	d.send("in", rec("b", "", 22))
	d.commit()
	d.expect("long: a[0,20]=#3 @15", "counts: a=#1 @15")
}

func TestMistakesOfRewindowsAndRankings(t *testing.T) {
	india := time.FixedZone("IST", 5*3600+1800)
	hour := topology.Tumbling(time.Hour)
	for want, declare := range map[string]func(*topology.Topology){
		"Rewindow would add up every update": func(top *topology.Topology) { top.From(in).GroupByKey().Window(hour).Count("n").Rewindow(hour) },
		"ranks the results of closed": func(top *topology.Topology) {
			top.From(in).GroupByKey().Window(hour).Count("n").Top("top", 1, cmp.Compare)
		},
		"count records several times":    func(top *topology.Topology) { finalCounts(top, topology.Hopping(2*ms, ms)).Rewindow(hour) },
		"inside a window of the table":   func(top *topology.Topology) { finalCounts(top, topology.Tumbling(7*time.Minute)).Rewindow(hour) },
		"a boundary at 2025-12-31T18:30": func(top *topology.Topology) { finalCounts(top, hour).Rewindow(topology.Days(india)) },
		"Rewindow needs tumbling":        func(top *topology.Topology) { finalCounts(top, hour).Rewindow(topology.Session(time.Hour)) },
		"keys cannot be compared":        func(top *topology.Topology) { finalCounts(top, topology.Session(ms)).Top("top", 1, cmp.Compare) },
		"keep at least 1":                func(top *topology.Topology) { finalCounts(top, hour).Top("top", 0, cmp.Compare) },
		"": func(top *topology.Topology) {
			finalCounts(top, topology.Days(india)).Rewindow(topology.Months(india)).Count("m")
		},
	} {
		top := topology.New()
		declare(top)
		if _, err := top.Build(); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
