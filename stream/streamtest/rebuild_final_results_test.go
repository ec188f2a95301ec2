package streamtest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

func countingHours(name string, clean func(string) string, opts ...topology.WindowOption) *topology.Topology {
	top := topology.New()
	counts := top.From(pageViews).GroupBy("by-page", clean).Window(topology.Tumbling(time.Hour).Grace(0)).Count(name, append(opts, topology.OnWindowClose())...)
	counts.Stream().SelectKey(func(int64) string { return "all" }).To(pageCounts)
	return top
}

// The first hour has closed only because partition 1 was idle, which the rebuild's own watermark wouldn't know.
func viewedHours(t *testing.T) (*streamtest.Driver, *streamtest.Output[string, int64]) {
	d := streamtest.New(t, countingHours("hours", strings.Clone), streamtest.Partitions(2), streamtest.ManualCommit())
	d.Input(pageViews).Partition(1).Send("bob", "shop", minute(10))
	for _, at := range []int64{70, 80} {
		d.Input(pageViews).Partition(0).Send("ann", "home", minute(at))
	}
	settle(d)
	out := d.Output(pageCounts)
	expectNewCounts(t, out, 1)
	return d, out
}

// settle commits all records, and lets the quiet partitions become idle.
func settle(d *streamtest.Driver) {
	for range 2 {
		d.Commit()
		d.Advance(time.Minute)
	}
	d.Commit()
}

func TestRenamedOperatorKeepsItsOpenWindowsWithFormerly(t *testing.T) {
	formerly := topology.Formerly("hours")
	for name, programs := range map[string][]*topology.Topology{
		"renamed":     {countingHours("renamed", strings.Clone, formerly)},
		"rebuilt":     {countingHours("renamed", strings.Clone, formerly, topology.Version(2))},
		"twice":       {countingHours("renamed", strings.Clone, formerly), countingHours("again", strings.Clone, formerly)},
		"rolled back": {countingHours("renamed", strings.Clone, formerly), countingHours("hours", strings.Clone)},
	} {
		t.Run(name, func(t *testing.T) {
			d, out := viewedHours(t)
			if err := d.Deploy(countingHours("renamed", strings.Clone)); err == nil || !strings.Contains(err.Error(), `Formerly("hours")`) {
				t.Fatalf("a rename without Formerly ends with %v", err)
			}
			for _, program := range programs {
				mustDeploy(t, d, program)
			}
			d.Input(pageViews).Partition(0).Send("ann", "home", minute(130))
			settle(d)
			expectNewCounts(t, out, 2)
		})
	}
}

// Partition 1 holds the old version's time at minute 1. Only the rebuild sees the record from minute 600, which ends the wait.
func TestOuterJoinEmitsTheResultsThatFellDueInItsRebuild(t *testing.T) {
	program := func(version int) *topology.Topology {
		top := topology.New()
		views := top.From(pageViews).Filter(func(page string) bool { return version > 1 || page != "new" }, topology.Version(version)).Repartition("spread")
		sales := top.From(shopSales)
		views.LeftJoin("bought", sales, topology.Within(10*time.Minute).Grace(0), func(page, _ string, _ bool) int64 { return int64(len(page)) }).To(pageCounts)
		return top
	}
	d := streamtest.New(t, program(1), streamtest.Partitions(2), streamtest.ManualCommit())
	d.Input(pageViews).Partition(1).Send("ann", "a", minute(1))
	d.Input(pageViews).Partition(0).Send("ann", "home", minute(2))
	d.Input(pageViews).Partition(0).Send("ann", "new", minute(600))
	d.Commit()
	d.Advance(time.Second)
	d.Commit()
	out := d.Output(pageCounts)
	expectNewCounts(t, out)

	mustDeploy(t, d, program(2))
	d.Commit()
	expectNewCounts(t, out, 1, 4)
	d.Crash()
	d.Input(pageViews).Partition(0).Send("ann", "later", minute(1200))
	settle(d)
	expectNewCounts(t, out, 3)
}

func TestEachBranchReceivesAnOwedPairOnce(t *testing.T) {
	program := func(version int) *topology.Topology {
		top := topology.New()
		sales := top.From(shopSales).Filter(func(string) bool { return version > 1 }, topology.Version(version))
		lengths := top.From(pageViews).LeftJoin("bought", sales, topology.Within(20*time.Minute).Grace(0), func(_, item string, _ bool) int64 { return int64(len(item)) })
		branches := lengths.Branch(func(n int64) bool { return n > 0 })
		branches[0].To(pageCounts)
		branches[1].To(shopEvents)
		return top
	}
	d := streamtest.New(t, program(1))
	d.Input(shopSales).Send("ann", "tea", minute(1))
	d.Input(pageViews).Send("ann", "home", minute(16))
	mustDeploy(t, d, program(2))
	expectNewCounts(t, d.Output(pageCounts), 3)
}
