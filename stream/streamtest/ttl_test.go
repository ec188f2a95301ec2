package streamtest_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// expiringCounts keeps the same counts in an aggregation, a table and the store of a processor.
func expiringCounts(ttl ...topology.TableOption) *topology.Topology {
	top := topology.New()
	in := top.From(lines)
	updates := in.GroupByKey().Count("count", ttl...).Stream()
	updates.To(counts)
	updates.ToTable("table", ttl...)
	store := topology.NewKeyValueStore("store", serde.String, serde.Int64, ttl...)
	in.Process(topology.Processor[string, string]{
		Stores: []topology.ProcessorStore{store},
		Process: func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
			n, _, err := store.Get(c, r.Key)
			if err != nil {
				return err
			}
			var scanned int64
			if err := store.Range(c, r.Key, r.Key, func(_ string, n int64) bool { scanned = n; return true }); err != nil || scanned != n {
				return fmt.Errorf("got %d, but scanned %d, %v", n, scanned, err)
			}
			return store.Put(c, r.Key, n+1)
		},
	})
	return top
}

func TestTTLAgainstBatch(t *testing.T) {
	slow.Extra(t)
	const ttl = 20
	for name, opts := range map[string][]topology.TableOption{"event": {topology.TTL(ttl * time.Second)}, "wall": {topology.TTL(ttl * time.Second), topology.WallClock(0)}} {
		trials(t, name, expiringCounts(opts...), func(t *testing.T, r trial) {
			in := r.Driver.Input(lines)
			want := map[string]int64{}
			written := map[string]int{}
			clock := 0
			now := -ttl
			reach := func(second int) {
				now = max(now, second)
				maps.DeleteFunc(want, func(key string, _ int64) bool { return written[key]+ttl <= now })
			}
			for range 30 {
				pause := r.IntN(15)
				r.Advance(time.Duration(pause) * time.Second)
				clock += pause
				if name == "wall" {
					reach(clock)
				}
				for range r.IntN(10) {
					key := fmt.Sprint(r.IntN(8))
					second := max(0, clock-r.IntN(ttl+5))
					in.Send(key, "", at(second))
					reach(second)
					want[key]++
					written[key] = max(written[key], second)
					reach(second)
					r.disturb()
				}
				r.Commit()
				expectCounts(t, r.Driver, want)
			}
		})
	}
}

// expectCounts checks the stores and the output of expiringCounts.
func expectCounts(t *testing.T, d *streamtest.Driver, want map[string]int64) {
	t.Helper()
	all := map[string]map[string]int64{"count": {}, "table": {}, "store": {}}
	for name, rows := range all {
		for _, e := range d.Store(name, serde.String, serde.Int64).All() {
			rows[e.Key] = e.Value
		}
	}
	all["output"] = map[string]int64{}
	for _, r := range d.Output(counts).Read() {
		all["output"][r.Key] = r.Value
		if r.Null {
			delete(all["output"], r.Key)
		}
	}
	for name, got := range all {
		if !maps.Equal(got, want) {
			t.Fatalf("%s has %v, want %v", name, got, want)
		}
	}
}
