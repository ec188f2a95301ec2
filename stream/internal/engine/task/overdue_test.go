package task_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
)

// A deploy makes rows overdue while their updates are still on their way to a second table. The tombstones must not overtake
// those updates, even if the task restarts after each tombstone.
func TestOverdueRowsExpireAfterTheirUpdates(t *testing.T) {
	mirrored := func(opts ...topology.TableOption) *topology.Topology {
		top := topology.New()
		top.From(topic("rows")).ToTable("table", opts...).Stream().Repartition("updates").ToTable("mirror")
		return top
	}
	for name, before := range map[string]*topology.Topology{"added": mirrored(), "shortened": mirrored(topology.TTL(1000 * ms))} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, before, rand.New(rand.NewPCG(1, 1)))
			table := w.tasks[0]
			mirrors := slices.DeleteFunc(slices.Clone(w.tasks), func(p *process) bool { return p.sub == table.sub })
			times := []int64{200, 150, 189, 190, 190, 190, 191} // all are processed at 200, and only 200 and 191 stay
			for n, at := range times {
				w.write(partition{"rows", 0}, plan.Record{Key: fmt.Append(nil, "key", n), Value: []byte("row"), Timestamp: at})
			}
			w.settle(0, mirrors...)

			built, err := mirrored(topology.TTL(10 * ms)).Build()
			check(t, err)
			table.sub = plan.Open(built).Of(table.id)
			w.interrupt.Store(true)
			for range 2 * len(times) {
				w.start(table)
				w.commit(table)
			}
			w.interrupt.Store(false)
			if n := w.rows("table"); n != 2 {
				t.Fatalf("the table has %d rows, want 2", n)
			}

			w.settle(2 * idleTime)
			if n := w.rows("mirror"); n != 2 || w.surprises > 0 {
				t.Errorf("the mirror has %d rows, want 2, and %d records were out of order", n, w.surprises)
			}
		})
	}
}
