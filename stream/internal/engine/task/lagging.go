package task

import "github.com/leatlog/leat/internal/plan"

// A deploy can bring sources from different tasks together. Suppose that the clicks had reached 12:05, and the prices
// only 12:01. The new task's latest turn is 12:05, so the price from 12:02 counts as out of order. But it is still in
// order for the operators that only the prices reach. If the task sent their results downstream as of 12:05, an order from
// 12:03 would be joined with an outdated price.
//
// So until a task has passed the turn with which it started, each ordered source keeps its own latest turn, and saves
// that turn in its checkpoint. That is necessary even if the other sources are unordered, because their checkpoints have a
// latest turn too.

// mayLag reports whether a source still keeps its own latest turn.
func (t *Task) mayLag(s *source) bool {
	return !t.time.hasAdvanced && s.spec.Ordered && len(t.merge.sources) > 1
}

// LatestOf is like Latest, for operators that only receive the records of some sources.
func (c taskContext) LatestOf(sources []int) plan.Turn {
	latest := noTurn
	for _, index := range sources {
		s := c.t.sources[index]
		if !c.t.mayLag(s) {
			return c.Latest()
		}
		latest = laterTurn(latest, s.latestTurn)
	}
	return latest
}

// TimerFired notes that a timer downstream of some sources has produced a result. Their checkpoints must then include the
// timer's turn, even if they have had no record since the last commit.
func (c taskContext) TimerFired(sources []int, turn plan.Turn) {
	for _, index := range sources {
		if s := c.t.sources[index]; s.spec.Ordered {
			s.latestTurn = laterTurn(s.latestTurn, turn)
			s.hasFiredTimer = true
		}
	}
}

func laterTurn(a, b plan.Turn) plan.Turn {
	if a.Compare(&b) < 0 {
		return b
	}
	return a
}
