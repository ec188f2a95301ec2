package topology

import (
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// TTLOption is the result of [TTL] and [WallTTL].
type TTLOption struct {
	d    time.Duration
	wall bool
}

// TTL removes a row when the event time of its task reaches the timestamp of the row plus d. A table then emits
// null for the key, and an aggregate begins again. Writing a row renews it, but reading does not. TTL is an
// option of [ToTable], [NewKeyValueStore] and aggregations without windows:
//
//	carts := topology.ToTable("carts", updates, topology.TTL(24*time.Hour))
//
// A second store, <name>-index, has the keys in the order of their timestamps, so they need no memory.
func TTL(d time.Duration) TTLOption { return TTLOption{d: d} }

// WallTTL is [TTL] by the clock, so rows also expire if no more records arrive. Like the retention of a topic, d
// counts from the timestamp of the row. A backlog is processed by event time first, because it may renew or look
// up the row.
func WallTTL(d time.Duration) TTLOption { return TTLOption{d: d, wall: true} }

func (o TTLOption) apply(s *options) { s.ttl = &o }
func (TTLOption) ofCount()           {}
func (TTLOption) ofAggregate()       {}
func (TTLOption) ofToTable()         {}
func (TTLOption) ofKeyValueStore()   {}

// setTTL applies [TTL] or [WallTTL] to a node with a store.
func (t *Topology) setTTL(n *graph.Node, o *options) {
	switch {
	case o.ttl == nil:
	case n.Store.Kind != state.KeyValue:
		t.mistake(n.Name, "TTL and WallTTL are for tables without windows: use Retention to set how long windows are kept")
	case o.ttl.d < time.Millisecond:
		t.mistake(n.Name, "the time-to-live is %v: it must be at least 1ms", o.ttl.d)
	default:
		n.Ordered, n.TTL = true, plan.TTL{MS: o.ttl.d.Milliseconds(), Wall: o.ttl.wall}
		n.Detail = "time-to-live " + n.TTL.String()
	}
}
