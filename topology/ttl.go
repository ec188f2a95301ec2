package topology

import (
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// timeToLive holds the duration set by [TTL] or [WallTTL].
type timeToLive struct {
	d    time.Duration
	wall bool
}

// TTL deletes a row when event time reaches the row's timestamp plus d. A table then emits null for the key, and an
// aggregation starts over. Writing a row extends its life, but reading it doesn't. TTL applies to [Stream.ToTable],
// [NewKeyValueStore] and aggregations without windows:
//
//	carts := updates.ToTable("carts", topology.TTL(24*time.Hour))
//
// Expiry times are tracked in a second store, <name>-index, so they don't have to fit in memory.
func TTL(d time.Duration) TableOption { return option(func(o *options) { o.ttl = &timeToLive{d: d} }) }

// WallTTL is like [TTL], but uses the wall clock, so rows expire even if no more records arrive. As with topic
// retention, d is measured from the row's timestamp. While the app has a backlog, rows expire by event time instead,
// because the remaining records may still update or look up those rows.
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
