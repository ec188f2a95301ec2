package run

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// ExpiryPosition tracks how far a table with an event-time TTL has removed its rows. The task commits it, so that a
// rebuild can remove the same rows. All times are deadlines: a row's timestamp plus the TTL.
type ExpiryPosition struct {
	time *EventTime
	node *node
	// No row after reached has been removed, and no row before next is left. They are valid if isKnown is set.
	reached, next int64
	isKnown       bool
}

// TrackExpiry returns the position that the task commits for a node's table.
func (i *Instance) TrackExpiry(n *graph.Node) *ExpiryPosition {
	own := i.nodes.byID[n.ID]
	own.expiry = &ExpiryPosition{time: &i.Time, node: own}
	return own.expiry
}

// Removed records that a row's timer has fired.
func (p *ExpiryPosition) Removed(deadline int64) { p.reached = max(p.reached, deadline) }

// Timer returns the stamp for the removal of a row. After a deploy has shortened the TTL, a deadline can precede the
// committed position. Such rows are removed at that position, because the operators downstream have already passed their deadlines.
func (p *ExpiryPosition) Timer(deadline int64) plan.Stamp {
	n := p.node.Node
	if reached := p.time.ctx.ExpiredUntil(n.Store.Name); deadline < reached {
		return p.time.Timer(n, reached, deadline)
	}
	return p.time.Timer(n, deadline-1, 0)
}

// Flushed records the earliest deadline that is left at a flush, or [Never].
func (p *ExpiryPosition) Flushed(next int64) {
	watermark := p.node.bounds.clamp(p.time.whole.out.Time)
	p.reached = max(p.reached, min(watermark, next-1))
	p.next = next
	p.isKnown = true
}

// report is the table's part of [Instance.Closed].
func (p *ExpiryPosition) report(committed func(store string) int64, tell func(store string, end int64)) {
	table := p.node.Store.Name
	index := table + plan.IndexSuffix
	reached := committed(table)
	next := committed(index)
	if p.isKnown {
		reached = max(reached, p.reached)
		next = p.next
	}
	if reached != plan.NoTime {
		tell(table, reached)
	}
	if next != plan.NoTime && next != Never {
		tell(index, next)
	}
}

// limitExpiry is [Instance.Bound] for a table whose rows expire.
func (b *Bounds) limitExpiry(to plan.Bounds) {
	b.lag = Lag{} // unlike windows, deadlines don't wait for the operators upstream
	target := to.Watermark
	if to.Pinned {
		b.most = to.Closed
		target = to.Closed
	}
	if to.Finish {
		b.least = max(b.least, target)
	}
}
