package snippets

import (
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func totalCups() *topology.Topology {
	t := topology.New()

	sold := t.From(sales)                                                      // a stream of sales
	totals := sold.GroupBy("by-shop", shopOf).Aggregate("total-cups", addCups) // a table
	totals.Stream().To(cups)                                                   // a stream of its updates

	return t
}

func TestStreamsAndTables(t *testing.T) {
	d := streamtest.New(t, totalCups())
	for _, s := range []Sale{{Shop: "harbor", Cups: 2}, {Shop: "park", Cups: 1}, {Shop: "harbor", Cups: 3}, {Shop: "park", Cups: 6}} {
		d.Input(sales).Send("latte", s, noon)
	}
	expect(t, d, cups, "harbor 2", "park 1", "harbor 5", "park 7")
}

func TestCrashBeforeACommit(t *testing.T) {
	d := streamtest.New(t, totalCups(), streamtest.ManualCommit())
	d.Input(sales).Send("latte", Sale{Shop: "harbor", Cups: 2}, noon)
	d.Crash() // before the commit
	d.Commit()

	expect(t, d, cups, "harbor 2")
}

func TestRenaming(t *testing.T) {
	top := topology.New()
	byShop := top.From(sales).GroupBy("by-shop", shopOf)

	byShop.Aggregate("cups-by-shop", addCups, topology.Formerly("total-cups")).To(cups)

	d := streamtest.New(t, top)
	d.Input(sales).Send("latte", Sale{Shop: "harbor", Cups: 2}, noon)
	expect(t, d, cups, "harbor 2")
}

var fiveMinutes = topology.NewTopic("five-minutes", serde.String, serde.Int64)

func countInWindows() *topology.Topology {
	t := topology.New()

	timed := t.From(sales, topology.EventTime(func(s Sale) time.Time { return s.Time }))

	counts := timed.GroupByKey().
		Window(topology.Tumbling(5*time.Minute).Grace(time.Minute)).
		Count("counts", topology.OnWindowClose())

	counts.DropWindow().To(fiveMinutes)
	return t
}

func TestLateRecord(t *testing.T) {
	d := streamtest.New(t, countInWindows())
	for _, n := range []int{4, 5, 3, 6, 2} {
		d.Input(sales).Send("latte", Sale{Time: minute(n)}, minute(10))
	}
	expect(t, d, fiveMinutes, "latte 2")
	if late := d.Late("counts"); len(late) != 1 || !late[0].Time.Equal(minute(2)) {
		t.Errorf("got the late records %v, want the one of 12:02", late)
	}
}
