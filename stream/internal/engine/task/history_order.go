package task

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// Suppose that a running app has processed today's import of its customers, and then receives last year's orders, sorted by time.
// Each order's turn is before the task's latest. But the history gives it the row that it would have found at its turn, so it isn't
// out of order. It would be if it followed a later order, or a later timer.
//
// So a task whose tables only serve such lookups has a second latest turn, which ignores the tables' rows. Old records are compared
// with that one. Until the streams have passed the old records, their checkpoints have it instead of the task's latest turn.

// separation divides a task's ordered sources, see [plan.HistoryContext.SeparateTables]. Both lists have their indexes.
type separation struct {
	tables, streams []int
	firesTimers     bool
}

// SeparateTables implements plan.HistoryContext.
func (c taskContext) SeparateTables(tables []int, firesTimers bool) {
	t := c.t
	apart := &separation{tables: tables, firesTimers: firesTimers}
	for _, s := range t.merge.ordered {
		if !slices.Contains(tables, s.index) {
			apart.streams = append(apart.streams, s.index)
			t.time.latestInStreams = laterTurn(t.time.latestInStreams, s.committed.Task.LatestTurn)
		}
	}
	t.histories.separation = apart
}

// reach advances the latest turns to that of a source's record, or of a timer if s is nil. It returns false if the turn is out of order.
func (t *Task) reach(s *source, turn *plan.Turn) bool {
	isInOrder := t.time.reach(turn)
	apart := t.histories.separation
	if apart == nil {
		return isInOrder
	}
	latest := &t.time.latestInStreams
	if turn.Compare(latest) < 0 {
		return false
	}
	if apart.isStream(s) {
		*latest = *turn
		return isInOrder || t.histories.isOld(turn.Time)
	}
	if mayFireTimers := apart.firesTimers && latest.Time != plan.NoTime; mayFireTimers {
		if t.histories.isOld(latest.Time) {
			taskContext{t}.TimerFired(apart.streams, *turn)
		}
		*latest = *turn
	}
	return isInOrder
}

func (apart *separation) isStream(s *source) bool {
	return s != nil && slices.Contains(apart.streams, s.index)
}

// ignoresTables reports whether a source's record with a turn at some time is compared with the streams' latest turn.
func (hs *histories) ignoresTables(s *source, time int64) bool {
	return hs.separation != nil && hs.separation.isStream(s) && hs.isOld(time)
}

// isOld reports whether a record with a turn at some time looks up all of the task's histories.
func (hs *histories) isOld(time int64) bool {
	since := int64(math.MaxInt64)
	for _, h := range hs.all {
		since = min(since, h.Since())
	}
	return max(time, 0) < since
}
