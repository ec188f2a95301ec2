package run

import (
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Bounds translates a watermark into an operator's event time. In a rebuild, it keeps that time within [plan.Bounds].
type Bounds struct {
	lag Lag
	// least and most are the lower and upper bounds, in event time.
	least, most int64
}

// BoundsOf returns the bounds of a node, which have no effect until [Instance.Bound] sets them.
func (i *Instance) BoundsOf(n *graph.Node) *Bounds {
	own := i.nodes.byID[n.ID]
	if own.bounds == nil {
		own.bounds = &Bounds{lag: i.LagOf(n), least: plan.NoTime, most: Never}
	}
	return own.bounds
}

// TimeAt returns the event time to which a watermark lets the operator advance.
func (b *Bounds) TimeAt(watermark int64) int64 {
	time := b.lag.At(watermark)
	if b.least != plan.NoTime {
		time = max(time, b.least)
	}
	return min(time, b.most)
}

// clamp returns the watermark by which the operator's timers fire. b may be nil.
func (b *Bounds) clamp(watermark int64) int64 {
	if b != nil && b.most != Never {
		watermark = min(watermark, b.lag.When(b.most+1)-1)
	}
	if b != nil && b.least != plan.NoTime {
		watermark = max(watermark, b.lag.When(min(b.least, b.most)))
	}
	return watermark
}

// Bound implements plan.Clocked.
func (i *Instance) Bound(store string, to plan.Bounds) {
	for _, n := range i.nodes.ordered {
		if n.Store == nil || n.Store.Name != store {
			continue
		}
		b := i.BoundsOf(n.Node)
		if to.Pinned {
			b.most = n.Windows.NextEnd(to.Closed) + n.Windows.GraceMS - 1
		}
		if to.Finish {
			b.least = max(b.least, b.lag.At(to.Watermark))
		}
		if to.Finish && to.Pinned && to.Closed != plan.NoTime && n.Final() {
			b.least = max(b.least, to.Closed+n.Windows.GraceMS)
		}
		i.Timers.bound(n.ID, b)
	}
}

// AddClock tells the instance where a node keeps the event time by which its windows close.
func (i *Instance) AddClock(n *graph.Node, time *int64) {
	isInnerJoin := n.Emits != prop.Rows && !n.Final() // nothing happens when its windows close
	if n.Windows != nil && n.Past == prop.InWindows && !isInnerJoin {
		i.nodes.byID[n.ID].clock = time
	}
}

// Closed implements plan.Clocked.
func (i *Instance) Closed(tell func(store string, end int64)) {
	for _, n := range i.nodes.ordered {
		if n.clock == nil {
			continue
		}
		if end := n.Windows.LastEnd(*n.clock - n.Windows.GraceMS); end != plan.NoTime {
			tell(n.Store.Name, end)
		}
	}
}
