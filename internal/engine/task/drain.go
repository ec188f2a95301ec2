package task

import (
	"math"

	"github.com/leatlog/leat/internal/engine/plan"
)

// This file lets a task stop at the horizon of an app that drains. progress.Snapshot.Draining explains the design.

// noHorizon is the horizon of a task that does not drain.
const noHorizon = math.MaxInt64

// followHorizon takes the horizon of the latest progress.
func (t *Task) followHorizon(horizon int64) {
	if !t.cfg.Drain || horizon <= t.horizon {
		return
	}
	t.horizon = horizon
	for i := range t.queues {
		t.queues[i].proof = plan.Progress{} // it has left out the records that were postponed
	}
}

// isBeyond reports whether a turn is not before the horizon.
func (t *Task) isBeyond(time int64) bool { return t.horizon == 0 || time >= t.horizon }

// postpones reports whether the next record of a queue, which the task has peeked at, has to wait for the next run of the app.
func (t *Task) postpones(q *queue) bool {
	time := q.turn.Time
	switch {
	case q.source.Redrive:
		return false
	case !q.source.Internal && (t.horizon == 0 || !q.source.Timed):
		return true
	case q.source.Internal, q.inherits: // inherited records hold back the watermark until the last of them is processed
		if !q.source.Ordered || !t.isBeyond(time) {
			return false
		}
		t.want(max(1, time+1, q.writers.Time))
		return true
	case q.unsorted != nil:
		if time >= t.horizon {
			t.postpone(q, min(time, q.unsorted.promise()))
		}
		return time >= t.horizon
	case !q.source.Ordered:
		time = q.promise
	}
	t.postpone(q, time)
	return time >= t.horizon
}

// postpone notes that an input has no further record before a time, if that is beyond the horizon.
func (t *Task) postpone(q *queue, time int64) {
	if time < t.horizon || q.postponed >= t.horizon && (!q.source.Follows || q.unsorted != nil || q.followed >= t.horizon) {
		return
	}
	if q.postponed, t.dirty, t.wake = time, true, 0; q.source.Follows && q.unsorted == nil {
		q.followed = max(q.followed, t.horizon)
	}
}

// want asks for a horizon.
func (t *Task) want(horizon int64) {
	if horizon > t.wants {
		t.wants, t.dirty = horizon, true
	}
	if t.cfg.Hurry != nil {
		t.cfg.Hurry()
	}
}

// atHorizon returns the watermark of an input as it is while the app drains. One that passed the horizon would close further windows, whose
// results would need further input, and so on to the end of the backlog.
func (t *Task) atHorizon(q *queue, w plan.Watermark) plan.Watermark {
	switch {
	case q.source.Internal:
	case q.unsorted != nil:
		w.Time = min(w.Time, t.horizon)
	case q.postponed > 0 && q.postponed >= t.horizon:
		w.Time = max(q.time.Time, q.followed, t.horizon)
	default:
		w.Time = max(q.time.Time, q.followed, min(w.Time, t.horizon))
	}
	return w
}
