package run

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// ExpiryPosition tracks how far a table with an event-time TTL has removed its rows. The task commits it, so that a
// rebuild can remove the same rows. All times are deadlines: a row's timestamp plus the TTL.
type ExpiryPosition struct {
	i    *Instance
	node *node
	// No row after reached has been removed, and no row before next is left. They are valid if isKnown is set.
	reached, next int64
	isKnown       bool
	// overdue is the turn for the rows whose deadlines the task had passed before it started, see [ExpiryPosition.Open]. Its Time
	// is the last of those deadlines, or plan.NoTime.
	overdue plan.Turn
}

// TrackExpiry returns the position that the task commits for a node's table.
func (i *Instance) TrackExpiry(n *graph.Node) *ExpiryPosition {
	own := i.nodes.byID[n.ID]
	own.expiry = &ExpiryPosition{i: i, node: own, overdue: plan.Turn{Time: plan.NoTime}}
	return own.expiry
}

// Open finds out whether rows are overdue. first is the table's earliest deadline, 0 if that isn't known yet, or [Never].
//
// Suppose that the task has reached 12:30, and a deploy shortens the TTL from an hour to ten minutes. A row from 12:00 should have
// expired at 12:10, but the tasks downstream have passed that turn. They would process its tombstone at once, perhaps before
// the row's last update, or before a copy of the table has removed the row. So such rows expire at 12:30 instead: after that
// time's records, and before its timers.
//
// A late timer alone doesn't make a row overdue. If the last commit has left it for later, it has also held the watermark back.
func (p *ExpiryPosition) Open(first int64) {
	table := p.node.Store.Name
	reached := p.i.Ctx.ExpiredUntil(table)
	next := p.i.Ctx.ExpiredUntil(table + plan.IndexSuffix)
	if next == plan.NoTime {
		next = Never
	}
	limit := next - 1
	if next < reached { // the last run has stopped among the overdue rows
		limit = reached
	}
	if first > limit {
		return
	}
	published := p.i.published(p.node.Node)
	until := min(max(reached, published.Time), limit)
	if first > until {
		return
	}
	p.overdue = p.i.overdueTurn(published, until)
	p.reached = until
}

// Remove records that a row's timer has fired, and returns the stamp for the row's tombstone. Overdue rows share one turn, and
// sort within it as their timers fire.
func (p *ExpiryPosition) Remove(deadline int64, key string) plan.Stamp {
	p.reached = max(p.reached, deadline)
	e := &p.i.Time
	if deadline > p.overdue.Time {
		return e.WithKey(e.Timer(p.node.Node, deadline-1, 0), key)
	}
	stamp := e.WithKey(plan.Stamp{Turn: p.overdue, Origin: plan.Created}, key, overdueStep, deadline, int64(e.Rank(p.node.Node)))
	stamp.Path = p.overdue.Path + stamp.Path
	return stamp
}

// Flushed records the earliest deadline that is left at a flush, or [Never].
func (p *ExpiryPosition) Flushed(next int64) {
	watermark := p.node.bounds.clamp(p.i.Time.whole.out.Time)
	p.reached = max(p.reached, min(watermark, next-1))
	p.next = next
	if next == p.overdue.Time { // without this, the next run couldn't tell that the rows are overdue
		p.next--
	}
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
