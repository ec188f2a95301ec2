package streamtest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

func TestCorrectionComparesLatestVersions(t *testing.T) {
	build := func(isVersioned bool, version int) *topology.Topology {
		top := topology.New()
		sales := top.From(shopSales).Filter(func(v string) bool { return version == 1 || v != "test" }, topology.Version(version))
		var table *topology.Table[string, string]
		if isVersioned {
			table = sales.ToVersionedTable("last", 24*time.Hour)
		} else {
			table = sales.ToTable("last")
		}
		table.MapValues(func(v string) int64 { return int64(len(v)) }).To(shopReport)
		return top
	}
	for _, versioned := range []struct{ before, after bool }{{true, true}, {true, false}, {false, true}} {
		t.Run(fmt.Sprintf("%+v", versioned), func(t *testing.T) {
			a := reportingApp{streamtest.New(t, build(versioned.before, 1)), t}
			a.sell(1, "changed", "tea")
			a.sell(2, "changed", "test")
			a.sell(3, "changed\x00gone", "test")
			a.sell(4, "same", "test")
			a.sell(5, "same", "coffee")
			before := len(a.records(shopReport.Name))
			a.deploy(build(versioned.after, 2), "correct topic report")
			a.expectReport("changed=3 same=6")
			if sent := len(a.records(shopReport.Name)) - before; sent != 2 {
				t.Errorf("the output has received %d corrections, want 2", sent)
			}
		})
	}
}

// expiringShops reports the shops that have sold something lately. It also streams the updates of each shop's count.
type expiringShops struct {
	table                       string
	hours                       time.Duration
	tableVersion, activeVersion int
}

func (j expiringShops) build() *topology.Topology {
	top := topology.New()
	counts := top.From(shopSales).GroupByKey().Count(j.table, topology.TTL(j.hours*time.Hour), topology.Version(j.tableVersion))
	updates := counts.Stream().Peek(func(int64) {})
	updates.To(shopEvents)
	updates.ToTable("active", topology.Version(j.activeVersion)).To(shopReport)
	return top
}

func (a reportingApp) expectExpired(want ...string) {
	a.t.Helper()
	var got []string
	for _, r := range a.records(shopEvents.Name) {
		if r.Value == nil {
			got = append(got, string(r.Key))
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		a.t.Errorf("%q have expired, want %q", got, want)
	}
}

func startExpiringShops(t *testing.T) reportingApp {
	a := reportingApp{streamtest.New(t, expiringShops{"counts", 2, 1, 1}.build()), t}
	a.sell(1, "a", "tea")
	a.sell(4, "b", "tea")
	return a
}

func TestRowsExpireOnceAcrossARebuild(t *testing.T) {
	for name, next := range map[string]expiringShops{
		"rebuilt": {"counts", 2, 2, 1}, "kept": {"counts", 2, 1, 2}, "renamed": {"recent", 2, 1, 2},
	} {
		t.Run(name, func(t *testing.T) {
			a := startExpiringShops(t)
			a.deploy(next.build(), "correct topic report")
			a.expectReport("b=1")
			a.sell(7, "c", "tea")
			a.expectReport("c=1")
			a.expectExpired("a", "b")
		})
	}
}

func TestRebuildWithAnotherTimeToLive(t *testing.T) {
	a := startExpiringShops(t)
	expectRefusal := func(job expiringShops, remedy string) {
		t.Helper()
		if err := a.Deploy(job.build()); err == nil || !strings.Contains(err.Error(), remedy) {
			t.Fatalf("got %v, want the advice to %s", err, remedy)
		}
	}
	expectRefusal(expiringShops{"counts", 10, 2, 1}, "change the time-to-live in a later deploy")
	a.deploy(expiringShops{"counts", 2, 2, 1}.build(), "")
	a.deploy(expiringShops{"counts", 10, 2, 1}.build(), "")

	// A replay would bring shop a back, and the kept table would never delete it again.
	expectRefusal(expiringShops{"counts", 10, 2, 2}, `give "counts" the option topology.Version(3)`)
	a.deploy(expiringShops{"counts", 10, 3, 2}.build(), "")
	a.sell(12, "c", "tea")
	a.expectReport("b=1 c=1")
}
