package topology

import (
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// timeToLive is the setting of [TTL] and [WallTTL].
type timeToLive struct {
	d    time.Duration
	wall bool
}

// TTL removes a row when event time reaches the timestamp of the row plus d. A table then emits
// null for the key, and an aggregate begins again. Writing a row renews it, but reading does not. TTL is an
// option of [Stream.ToTable], [NewKeyValueStore] and aggregations without windows:
//
//	carts := updates.ToTable("carts", topology.TTL(24*time.Hour))
//
// A second store, <name>-index, has the keys in the order of their timestamps, so they need no memory.
func TTL(d time.Duration) TableOption { return option(func(o *options) { o.ttl = &timeToLive{d: d} }) }

// WallTTL is [TTL] by the clock, so rows also expire if no more records arrive. Like the retention of a topic, d
// counts from the timestamp of the row. A backlog is processed by event time first, because it may renew or look
// up the row.
func WallTTL(d time.Duration) TableOption {
	return option(func(o *options) { o.ttl = &timeToLive{d: d, wall: true} })
}

// setTTL applies [TTL] or [WallTTL] to a node with a store.
func (t *Topology) setTTL(n *graph.Node, o *options) {
	switch {
	case o.ttl == nil:
	case o.ttl.d < time.Millisecond:
		t.mistake(n.Name, "the time-to-live is %v: it must be at least 1ms", o.ttl.d)
	default:
		n.Order = prop.TimeOrder
		n.Time = prop.TaskTime
		n.TTL = plan.TTL{MS: o.ttl.d.Milliseconds(), Wall: o.ttl.wall}
		if o.ttl.wall {
			n.Clock = prop.ClockWhenIdle
		}
		n.Detail = "time-to-live " + n.TTL.String()
	}
}
