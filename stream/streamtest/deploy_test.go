package streamtest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	pageViews  = topology.NewTopic("views", serde.String, serde.String)
	pageCounts = topology.NewTopic("counts", serde.String, serde.Int64)
)

func minute(n int64) time.Time { return time.Unix(60*n, 0) }

func mustDeploy(t *testing.T, d *streamtest.Driver, top *topology.Topology) {
	t.Helper()
	if err := d.Deploy(top); err != nil {
		t.Fatal(err)
	}
}

// expectNewCounts compares an output's new records in any order. A delete has the count 0.
func expectNewCounts[K any](t *testing.T, out *streamtest.Output[K, int64], want ...int64) {
	t.Helper()
	records := out.Read()
	var got []int64
	for _, r := range records {
		got = append(got, r.Value)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Fatalf("the output has %v, want the counts %v", records, want)
	}
}

func countingPages(clean func(string) string, version topology.VersionOption) *topology.Topology {
	top := topology.New()
	top.From(pageViews).GroupBy("by-page", clean).Count("pages", version).To(pageCounts)
	return top
}

func viewedPages(t *testing.T) (*streamtest.Driver, *streamtest.Output[string, int64]) {
	d := streamtest.New(t, countingPages(strings.Clone, topology.Version(1)), streamtest.Partitions(3))
	for i, page := range []string{"home", "HOME", "home", "shop"} {
		d.Input(pageViews).Send(fmt.Sprint(i), page, minute(1))
	}
	out := d.Output(pageCounts)
	out.Read()
	return d, out
}

func TestDeployRebuildsAndRollsBack(t *testing.T) {
	d, out := viewedPages(t)
	mustDeploy(t, d, countingPages(strings.ToLower, topology.Version(2)))
	expectNewCounts(t, out, 0, 3)
	d.Restart()
	d.Input(pageViews).Send("ann", "HOME", minute(2))
	expectNewCounts(t, out, 4)
	d.CheckSchedules(2)
	mustDeploy(t, d, countingPages(strings.Clone, topology.Version(1)))
	expectNewCounts(t, out, 2, 2)
}

func TestDeployFromNowDeletesThePreviousRows(t *testing.T) {
	d, out := viewedPages(t)
	mustDeploy(t, d, countingPages(strings.ToLower, topology.Version(2).FromNow()))
	expectNewCounts(t, out, 0, 0, 0)
	d.Input(pageViews).Send("ann", "HOME", minute(2))
	expectNewCounts(t, out, 1)
}

func TestFailedRebuildLeavesThePreviousVersionRunning(t *testing.T) {
	d, out := viewedPages(t)
	broken := func(page string) string {
		if page == "shop" {
			panic("no shops")
		}
		return page
	}
	expectRefusal(t, d.Deploy(countingPages(broken, topology.Version(2))), "the rebuild has failed", "no shops")
	d.Input(pageViews).Send("ann", "shop", minute(2))
	expectNewCounts(t, out, 2)
	mustDeploy(t, d, countingPages(strings.ToLower, topology.Version(2)))
	expectNewCounts(t, out, 0, 3)
}

func TestDeployContinuesAfterTheLastClosedWindow(t *testing.T) {
	counting := func(size time.Duration) *topology.Topology {
		top := topology.New()
		counts := top.From(pageViews).GroupByKey().Window(topology.Tumbling(size).Grace(0)).Count("views-by-time", topology.OnWindowClose())
		counts.Stream().SelectKey(func(int64) string { return "all" }).To(pageCounts)
		return top
	}
	d := streamtest.New(t, counting(time.Hour))
	out := d.Output(pageCounts)
	for _, at := range []int64{10, 20, 50, 70, 80, 100} {
		d.Input(pageViews).Send("ann", "home", minute(at))
	}
	expectNewCounts(t, out, 3)
	mustDeploy(t, d, counting(30*time.Minute))
	d.Input(pageViews).Send("ann", "home", minute(130))
	expectNewCounts(t, out, 1, 2)
}

// The app's own task never sees record b, because only the rebuild has sent it through the repartition.
func TestRecordsThatReachARebuiltStoreTooLateAreCounted(t *testing.T) {
	trails := topology.NewTopic("trails", serde.String, serde.String)
	copying := func() *topology.Topology {
		top := topology.New()
		top.From(pageViews).To(topology.NewTopic("copies", serde.String, serde.String))
		return top
	}
	concatenating := func(version int) *topology.Topology {
		top := topology.New()
		top.From(pageViews).Filter(func(page string) bool { return version > 1 || page != "b" }, topology.Version(version)).
			GroupBy("all", func(string) string { return "all" }).
			Reduce("trail", func(trail, page string) string { return trail + page }).To(trails)
		return top
	}
	for name, test := range map[string]struct {
		previous *topology.Topology
		lagging  time.Time
	}{
		"new repartition":  {copying(), minute(1)},
		"same millisecond": {copying(), minute(5)},
		"changed filter":   {concatenating(1), minute(1)},
	} {
		t.Run(name, func(t *testing.T) {
			d := streamtest.New(t, test.previous, streamtest.Partitions(2))
			expect := func(want string) {
				t.Helper()
				rows := d.Output(trails).Read()
				counted := d.OutOfOrder("test-all-repartition")
				if len(rows) == 0 || rows[len(rows)-1].Value != want || counted != 1 {
					t.Fatalf("the output has %v with %d records out of order, want %s with 1", rows, counted, want)
				}
			}
			d.Input(pageViews).Partition(1).Send("bob", "b", minute(5))
			mustDeploy(t, d, concatenating(2))
			mustDeploy(t, d, concatenating(2)) // the next manifest must keep the rebuild's turns
			d.Input(pageViews).Partition(0).Send("ann", "a", test.lagging)
			d.Input(pageViews).Partition(1).Send("bob", "c", minute(5))
			expect("bac")
			mustDeploy(t, d, concatenating(3))
			expect("abc")
		})
	}
}

func TestDeployLetsALaggingPartitionCatchUp(t *testing.T) {
	trails := topology.NewTopic("trails", serde.String, serde.String)
	d := streamtest.New(t, countingPages(strings.Clone, topology.Version(1)), streamtest.Partitions(2), streamtest.ManualCommit())
	d.Input(pageViews).Send("0", "b", minute(5))
	d.Commit()
	d.Input(pageViews).Send("1", "a", minute(1))

	top := topology.New()
	top.From(pageViews).GroupBy("all", func(string) string { return "all" }).Reduce("trail", func(a, b string) string { return a + b }).To(trails)
	mustDeploy(t, d, top)
	d.Commit()
	if got := d.Output(trails).Read(); len(got) != 1 || got[0].Value != "ab" {
		t.Errorf("the output has %v, want ab", got)
	}
}
