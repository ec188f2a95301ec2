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

func TestRollbackReadsOnlyTheRecordsSinceTheDeploy(t *testing.T) {
	const pages = 2500 // more than a task copies at once
	calls := 0
	first := countingPages(func(page string) string { calls++; return page }, topology.Version(1))
	d := streamtest.New(t, first, streamtest.ManualCommit())
	for page := range pages {
		d.Input(pageViews).Send("", fmt.Sprint(page), minute(1))
	}
	d.Commit()
	mustDeploy(t, d, countingPages(strings.Clone, topology.Version(2).FromNow()))
	d.Input(pageViews).Send("", "7", minute(2))
	d.Commit()
	out := d.Output(pageCounts)
	out.Read()

	calls = 0
	mustDeploy(t, d, first)
	d.Commit()
	expectNewCounts(t, out, append(slices.Repeat([]int64{1}, pages-1), 2)...)
	if calls != 1 {
		t.Errorf("the rollback has read %d records, want 1", calls)
	}
}

func TestFixedVersionIsRecomputedAfterItsRollback(t *testing.T) {
	d, _ := viewedPages(t)
	mustDeploy(t, d, countingPages(strings.ToUpper, topology.Version(2)))
	mustDeploy(t, d, countingPages(strings.Clone, topology.Version(1)))
	mustDeploy(t, d, countingPages(strings.ToLower, topology.Version(2)))
	if n, _ := d.Store("pages", serde.String, serde.Int64).Get("home"); n != 3 {
		t.Errorf("the count is %d, want 3", n)
	}
}

// At the deploy, "c" waits in the sorter, but the records at the later offsets of "a" and "b" have been processed.
func TestRollbackContinuesInASortedInput(t *testing.T) {
	for _, hasDistinct := range []bool{false, true} {
		program := func(version topology.VersionOption) *topology.Topology {
			top := topology.New()
			views := top.From(pageViews, topology.Disorder(5*time.Minute))
			if hasDistinct {
				views = views.Distinct("seen", time.Second)
			}
			views.GroupByKey().Reduce("all", func(all, next string) string { return all + next }, version)
			return top
		}
		d := streamtest.New(t, program(topology.Version(1)))
		send := func(page string, at int64) { d.Input(pageViews).Send("k", page, minute(at)) }
		send("c", 14)
		send("a", 10)
		send("b", 11)
		send("d", 17)
		mustDeploy(t, d, program(topology.Version(2).FromNow()))
		send("e", 21)
		mustDeploy(t, d, program(topology.Version(1)))
		send("f", 40)
		if all, _ := d.Store("all", serde.String, serde.String).Get("k"); all != "abcde" {
			t.Errorf("with Distinct %v, the store has %q, want abcde", hasDistinct, all)
		}
	}
}
