package streamtest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

// A holder passes each order on after a wait.
type holder func(top *topology.Topology, wait time.Duration) *topology.Stream[string, string]

func holdingAggregation(w topology.Windows, opts ...topology.WindowOption) holder {
	return func(top *topology.Topology, wait time.Duration) *topology.Stream[string, string] {
		first := func(a, _ string) string { return a }
		windows := top.From(joinOrders).GroupByKey().Window(w.Grace(wait))
		return windows.Reduce("held", first, append(opts, topology.OnWindowClose())...).DropWindow()
	}
}

func holdingJoin(top *topology.Topology, wait time.Duration) *topology.Stream[string, string] {
	rows := top.From(joinPayments).ToTable("rows")
	_, unmatched := top.From(joinOrders).JoinTableWithin("held", rows, wait, func(order, _ string) string { return order })
	return unmatched
}

func holdingSuppression(top *topology.Topology, wait time.Duration) *topology.Stream[string, string] {
	return top.From(joinOrders).ToTable("rows").Suppress("held", topology.UntilTimeLimit(wait)).Stream()
}

// The deploy at minute 120 makes both orders overdue. By then, a row from minute 100 has outlived its ten minutes, so the lookup
// finds only the row from minute 115.
func TestAShorterWaitDoesNotSetTimeBack(t *testing.T) {
	first := func(a, _ string) string { return a }
	for name, hold := range map[string]holder{
		"tumbling": holdingAggregation(topology.Tumbling(time.Minute)),
		"sessions": holdingAggregation(topology.Session(time.Minute)),
		"sliding":  holdingAggregation(topology.Sliding(time.Minute)),
		"slices":   holdingAggregation(topology.Sliding(time.Minute), topology.Merger(first)),
		"join":     holdingJoin,
	} {
		program := func(wait time.Duration) *topology.Topology {
			top := topology.New()
			results := hold(top, wait)
			recent := results.ToTable("recent", topology.TTL(10*time.Minute))
			results.JoinTable(recent, func(_, row string) string { return row }, topology.Named("lookup")).To(joinResults)
			return top
		}
		t.Run(name, func(t *testing.T) {
			d := streamtest.New(t, program(time.Hour))
			sendAt(d, "a100 b115 z120")
			mustDeploy(t, d, program(time.Minute))
			sendAt(d, "z121 z122")
			expect(t, joinedSoFar(d), "b115")
		})
	}
}

// At the deploy, two orders from the hour that ended at minute 120 are still held. That hour must wait for them.
func TestWindowsAwaitTheResultsOfAShorterWait(t *testing.T) {
	for name, hold := range map[string]holder{
		"aggregation": holdingAggregation(topology.Tumbling(time.Minute)), "join": holdingJoin, "suppression": holdingSuppression,
	} {
		program := func(wait time.Duration) *topology.Topology {
			top := topology.New()
			orders := hold(top, wait).Filter(func(order string) bool { return order[0] != 'z' })
			orders.GroupBy("all", func(string) string { return "all" }).Window(topology.Tumbling(time.Hour).Grace(0)).
				Count("hours", topology.OnWindowClose()).DropWindow().To(joinTotals)
			return top
		}
		for _, c := range []struct {
			partitions int32
			isUpgrade  bool
		}{{1, false}, {3, false}, {3, true}} {
			t.Run(fmt.Sprint(name, " ", c), func(t *testing.T) {
				d := streamtest.New(t, program(time.Hour), streamtest.Partitions(c.partitions))
				sendAt(d, "a61 b100 c115 z124 z125")
				if c.isUpgrade {
					storeManifestWithoutWaits(t, d)
				}
				mustDeploy(t, d, program(time.Minute))
				for _, r := range []string{"z126", "d127", "z170", "z180", "z300", "z301"} {
					sendAt(d, r)
					d.Restart()
				}
				d.EndInput()
				expectNewCounts(t, d.Output(joinTotals), 1, 3)
				if dropped := d.Dropped("hours", "late") + d.Dropped("hours", "window-closed"); dropped > 0 {
					t.Errorf("the hours have dropped %d orders", dropped)
				}
			})
		}
	}
}

// storeManifestWithoutWaits replaces the app's manifest by the one that Leat 0.3 would have stored.
func storeManifestWithoutWaits(t *testing.T, d *streamtest.Driver) {
	cluster := sealed.Open(d).Cluster()
	old := cluster.Manifest.Clone()
	for i := range old.Stores {
		old.Stores[i].WaitMS = 0
	}
	stored, err := old.Encode()
	if err != nil {
		t.Fatal(err)
	}
	cluster.Manifest, err = manifest.Decode(stored)
	if err != nil {
		t.Fatal(err)
	}
}
