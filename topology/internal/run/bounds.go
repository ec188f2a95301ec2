package run

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Bounds translates a watermark into an operator's event time. In a rebuild, it also limits that time, so that the
// rebuilt operator closes the same windows as the program that is still serving. See [plan.Bounds].
type Bounds struct {
	lag Lag
	// least and most are the lower and upper bounds, in event time.
	least, most int64
	// mostForIdle is the upper bound for an aggregation's own clock, which waits for idle partitions.
	mostForIdle int64
}

// BoundsOf returns the bounds of a node, which have no effect until [Instance.Bound] sets them.
func (i *Instance) BoundsOf(n *graph.Node) *Bounds {
	own := i.nodes.byID[n.ID]
	if own.bounds == nil {
		own.bounds = &Bounds{lag: i.LagOf(n), least: plan.NoTime, most: Never, mostForIdle: Never}
	}
	return own.bounds
}

// TimeAt returns the event time to which a watermark lets the operator advance.
func (b *Bounds) TimeAt(watermark int64) int64 {
	time := b.lag.At(watermark)
	if b.least != plan.NoTime {
		time = max(time, b.least)
	}
	return b.Limit(time)
}

// Limit returns an event time, or the upper bound if that is earlier. A record can take an operator's time beyond the bound.
func (b *Bounds) Limit(time int64) int64 { return min(time, b.most) }

// TimeForIdle is like TimeAt, for the result of [EventTime.Awaited]. Only a record can prove that an idle partition has advanced,
// so the lower bound doesn't apply.
func (b *Bounds) TimeForIdle(awaited int64) int64 { return min(b.lag.At(awaited), b.mostForIdle) }

// clamp limits a watermark to the bounds, so that the operator's timers respect them too. If b is nil, it returns the
// watermark unchanged.
func (b *Bounds) clamp(watermark int64) int64 {
	if b != nil && b.most != Never {
		watermark = min(watermark, b.lag.When(b.most+1)-1)
	}
	if b != nil && b.least != plan.NoTime {
		watermark = max(watermark, b.lag.When(min(b.least, b.most)))
	}
	return watermark
}

// postpones reports whether the bounds hold back a result although the watermark has reached its due time. due is 0 if
// there is no result. b may be nil.
func (b *Bounds) postpones(due, watermark int64) bool {
	return due != 0 && due <= watermark && b.clamp(watermark) < due
}

// Bound implements plan.Clocked.
func (i *Instance) Bound(store string, to plan.Bounds) {
	for _, n := range i.nodes.ordered {
		if n.Store == nil || n.Store.Name != store {
			continue
		}
		b := i.BoundsOf(n.Node)
		i.Timers.bound(n.ID, b)
		if n.expiry != nil {
			b.limitExpiry(to)
			continue
		}
		if to.Pinned {
			b.most = n.Windows.NextEnd(to.Closed) + n.Windows.GraceMS - 1
			b.mostForIdle = n.Windows.NextEnd(to.Closed-to.IdleLag) + n.Windows.GraceMS - 1
		}
		if to.Finish {
			b.least = max(b.least, b.lag.At(to.Watermark))
		}
		if to.Finish && to.Pinned && to.Closed != plan.NoTime && n.Final() {
			b.least = max(b.least, to.Closed+n.Windows.GraceMS)
		}
	}
}

// AddClock registers the function that returns a node's event time, so that [Instance.Closed] can report which of the
// node's windows have closed.
func (i *Instance) AddClock(n *graph.Node, time func() int64) {
	isInnerJoin := n.Emits != prop.Rows && !n.Final() // it emits nothing when a window closes, so it needs no tracking
	if n.Windows != nil && n.Past == prop.InWindows && !isInnerJoin {
		i.nodes.byID[n.ID].clock = time
	}
}

// AddIdleClock registers a second clock for a node, which stays behind the first while the node waits for an idle partition.
func (i *Instance) AddIdleClock(n *graph.Node, time *int64) { i.nodes.byID[n.ID].idleClock = time }

// Closed implements plan.Clocked.
//
// Suppose that an operator has emitted ten-minute windows until 12:40, and a deploy switches it to hours. The last
// closed hour ends at 12:00, but a rollback that resumed there would repeat four results. So Closed keeps reporting
// 12:40 until the next hour closes.
func (i *Instance) Closed(committed func(store string) int64, tell func(store string, end int64)) {
	for _, n := range i.nodes.ordered {
		if n.expiry != nil {
			n.expiry.report(committed, tell)
		}
		if n.clock == nil {
			continue
		}
		end := n.Windows.LastEnd(n.clock() - n.Windows.GraceMS)
		if emitted := committed(n.Store.Name); n.Final() && n.Windows.LastEnd(emitted) == end {
			end = emitted
		} else if !n.Final() { // after a restart, its clock can be behind the watermark that it had reached
			end = max(end, n.Windows.LastEnd(emitted))
		}
		if end != plan.NoTime {
			tell(n.Store.Name, end)
		}
		if n.idleClock == nil {
			continue
		}
		if idleEnd := max(0, n.Windows.LastEnd(*n.idleClock-n.Windows.GraceMS)); idleEnd < end {
			tell(n.Store.Name+plan.IdleSuffix, idleEnd)
		}
	}
}
