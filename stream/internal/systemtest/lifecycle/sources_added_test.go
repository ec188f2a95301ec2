package lifecycle_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
)

// A deploy adds a table from a new source, which the past orders must be joined with too. The source is down at first.
func TestLookingUpAnAddedSource(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newSourceCluster(t)
	var isUp atomic.Bool
	orders := newScript(emitEvent("ann", "a"), emitEvent("ann", "b"))
	customers := newScript(emitRow("bob", "?"), downUntil(&isUp), emitRow("ann", "!"))
	first := topology.New()
	first.FromSource("orders", orders).GroupByKey().Reduce("all", concat).To(out)
	second := topology.New()
	second.FromSource("orders", orders).JoinTable(second.TableFromSource("customers", customers), concat).
		GroupByKey().Reduce("all", concat, topology.Version(2)).To(out)
	awaitRows := func(want string) { await.True(t, "the output has "+want, func() bool { return c.rows() == want }) }

	old := c.start(first)
	awaitRows("ab")
	c.config.StateDir = t.TempDir()
	next := c.start(second)
	await.True(t, "the new source fails", func() bool {
		return slices.ContainsFunc(next.Health().Sources, func(s report.SourceHealth) bool { return s.Failure != nil })
	})
	orders.add(emitEvent("ann", "c"))
	awaitRows("abc")
	if next.Health().WaitsForOthers {
		t.Error("the new version is ready before its table is loaded")
	}

	isUp.Store(true)
	await.True(t, "the new version is ready", func() bool { return next.Health().WaitsForOthers })
	c.must(old.stop())
	orders.add(emitEvent("ann", "d"))
	awaitRows("a!b!c!d!")
	c.must(next.stop())
	c.each(out.Name, func(r *plan.Record) {
		if r.Value == nil {
			t.Errorf("row %s was deleted on the way", r.Key)
		}
	})
}

// While the deploy is undone, a customer signs up and orders. The source is down when the deploy is repeated.
func TestLookingUpASourceThatReturns(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newSourceCluster(t)
	orders := newScript(emitEvent("ann", "a"))
	customers := newScript(emitRow("ann", "!"))
	first := topology.New()
	first.FromSource("orders", orders).GroupByKey().Reduce("all", concat).To(out)
	second := topology.New()
	second.FromSource("orders", orders).JoinTable(second.TableFromSource("customers", customers), concat).
		GroupByKey().Reduce("all", concat, topology.Version(2)).To(out)
	stopAt := func(p *process, want string) {
		await.True(t, "the output has "+want, func() bool { return c.rows() == want })
		c.must(p.stop())
	}
	stopAt(c.start(first), "a")
	stopAt(c.start(second), "a!")

	var isUp atomic.Bool
	signedUp := time.Now()
	customers.add(downUntil(&isUp), emit(sourceRecord{Key: "bob", Value: "?", Time: signedUp}))
	orders.add(emit(sourceRecord{Key: "bob", Value: "b", Time: signedUp.Add(time.Millisecond)}))
	stopAt(c.start(first), "a b")

	next := c.start(second)
	await.True(t, "the source fails repeatedly", func() bool {
		return slices.ContainsFunc(next.Health().Sources, func(s report.SourceHealth) bool { return s.Failure != nil && s.Failure.Attempts > 3 })
	})
	isUp.Store(true)
	stopAt(next, "a! b?")
}
