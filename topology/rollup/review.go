package rollup

import (
	"slices"
	"time"

	"github.com/leatlog/leat/topology/internal/run"
)

// This file sends a collector's cells to the mergers.
//
// Samples only change the collector's state. It talks to the mergers in reviews, which update the holds and then send the cells that
// no hold keeps back. A full review covers all groups, and ends with a report of the watermark. It takes place when the watermark
// passes the end of a window, and at least once a minute. In between, only the held groups are reviewed.
//
// There is at most one review for each value of the Clock, and its messages carry that value. See inbox.go for the reason.

// reviewRate spaces out a large collector's reviews, each of which visits all series. The collector waits 1 ms
// between reviews for every reviewRate series.
const reviewRate = 1000

// reviewIfDue advances the watermark and runs a review, if it is time for one. Call it when the Clock has moved.
func (c *collector) reviewIfDue() error {
	h := &c.head
	before := h.Watermark
	h.advance(h.Limits)
	passesEnd := c.hasEndBetween(before, h.Watermark)
	spacing := max(h.Limits.tick(), int64(c.slots.Len()/reviewRate))
	if !passesEnd && h.Clock-h.Reviewed < spacing {
		return nil
	}
	h.Reviewed = h.Clock
	c.census.figures = nil
	full := passesEnd || h.HasNews
	if !full && !slices.ContainsFunc(c.rules, func(r *collectedRule) bool { return len(r.held) > 0 }) {
		return nil
	}
	c.logReview(full)
	c.out.begin(h.Clock, h.Watermark)
	if err := c.review(full, &c.out); err != nil || !full {
		return err
	}
	h.HasNews = false
	c.takeCensus()
	if err := c.out.report(c.report()); err != nil {
		return err
	}
	if h.Watermark-h.Swept >= lookback {
		return run.Broken(c.i, c.operator, c.sweep())
	}
	return nil
}

// hasEndBetween reports whether a minute or a window ends in the interval (from, to].
func (c *collector) hasEndBetween(from, to int64) bool {
	minute := time.Minute.Milliseconds()
	return to/minute > from/minute || slices.ContainsFunc(c.rules, func(r *collectedRule) bool { return r.lastEnd(to) > from })
}

// review updates the holds, and sends what the mergers don't know yet.
func (c *collector) review(full bool, out updateSender) error {
	var released bool
	if c.head.isPaused() {
		released = c.expireHolds()
	} else {
		released = c.updateHolds()
	}
	if full || released {
		c.countSeries()
	}
	for _, r := range c.rules {
		for g := range r.reviewed(full) {
			if err := g.sendUpdates(c.head.Watermark, out); err != nil {
				return err
			}
		}
		if err := out.flush(); err != nil {
			return err
		}
		r.held = slices.DeleteFunc(r.held, func(g *group) bool { return g.hold == nil })
	}
	return nil
}

// countSeries adds each series to the windows that are about to be sent, with its last value and its rate.
func (c *collector) countSeries() {
	for _, s := range c.all() {
		s.countUntil(s.closedUntil(c.head.Watermark))
		for g, m := range s.meters {
			m.report(s, g, min(g.hold.until(), c.head.Watermark), false)
		}
	}
}

// closedUntil returns the time up to which at least one of the series' groups may close its windows. A lagging series
// holds all of its groups, so if one group is held at an earlier time than another, it is waiting for some other
// series.
func (s *series) closedUntil(watermark int64) int64 {
	latest := int64(0)
	hasGroup := false
	for g := range s.groups.all {
		if !g.rule.leavesOut(s) {
			latest = max(latest, g.hold.until())
			hasGroup = true
		}
	}
	if !hasGroup {
		return watermark
	}
	return min(latest, watermark)
}

// sendUpdates sends the cells that the group no longer waits for, and whatever else has changed. It removes a hold that has ended.
func (g *group) sendUpdates(watermark int64, out updateSender) error {
	until := g.hold.until()
	u := groupUpdate{labels: g.labels, bound: g.bound, held: never, marks: g.marks}
	if until < g.rule.lastEnd(watermark) {
		u.held = until
	}
	hasNews := g.marks != marks{}
	g.marks = marks{}
	if g.hold != nil {
		hasNews = hasNews || g.hold.announced != u.held
		g.hold.announced = u.held
	}
	if until == never {
		g.hold = nil
	}
	u.cells = g.cells.upTo(min(until, watermark))
	if len(u.cells) == 0 && !hasNews {
		return nil
	}
	err := out.add(g.rule.id, u)
	g.cells.drop(len(u.cells))
	return err
}
