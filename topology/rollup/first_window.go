package rollup

import "github.com/leatlog/leat/internal/plan/metric"

// This file withholds the windows that a new rollup has seen only in part.
//
// Suppose that a rollup starts at 12:50:55, and its targets are scraped every 15 seconds. The hour from 12:00
// obviously lacks samples. But so does the minute from 12:51: a counter that is first scraped at 12:51:05 shows no
// growth until its second sample. So a group's first complete window begins after its first round of samples. Each
// group has its own first round, because a sender that lags by 20 minutes begins at 12:30.
//
// Totals aren't withheld. They make no claim about any one window, and PromQL would miss their first growth.

// longestRound is the longest usual interval between two samples, in milliseconds.
const longestRound = 60_000

// noteFirstRound detects the first sample of a series that probably existed before the rollup started. It marks the
// group's windows up to that sample as incomplete.
func (g *group) noteFirstRound(s *series, r *metric.Reading, h *collectorHead) {
	roundIsOver := g.roundEndClock != 0 && h.Clock > g.roundEndClock
	if roundIsOver || h.Clock > h.FirstClock+longestRound {
		return
	}
	if s.time != 0 {
		g.roundEndClock = h.Clock
		return
	}
	startedLater := r.Start > h.FirstNewest && r.Start < r.Time
	// A backlog can deliver hours of samples in the rollup's first minute. A series that begins partway through it is
	// really new, so it doesn't extend the first round.
	appearsInBacklog := r.Time > h.FirstNewest+longestRound && r.Time < h.FirstClock-longestRound
	if !startedLater && !appearsInBacklog {
		g.marks.firstRound = max(g.marks.firstRound, r.Time)
		h.HasNews = true
	}
}

// noteFirstRound extends the group's first round to a time. Once a complete window has closed, further series count as new ones.
func (g *mergedGroup) noteFirstRound(r *rule, time int64) {
	hasCompleteWindow := g.firstRound != 0 && g.closed > r.windowEnd(g.firstRound)
	if !hasCompleteWindow {
		g.firstRound = max(g.firstRound, time)
	}
}

// hasSeenAll reports whether the rollup watched the group for the whole window from start to end. began is when the
// rollup started.
func (g *mergedGroup) hasSeenAll(start, end, began int64) bool {
	if g.firstRound != 0 {
		return start >= g.firstRound
	}
	beganWithin := start < began && began <= end
	return !beganWithin
}
