package task

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// clock is the wall time up to which a task has processed its input. Operators get it from [plan.Context.Clock].
//
// Suppose that an order must be paid by 12:00, that the payment is written at 11:59, and that the app is down until
// 12:05. By the bare clock, the deadline would take effect before the payment is read. The task's clock instead starts
// at zero, and advances in two ways:
//
//   - By a proof. An offset snapshot from 12:05 says that everything written before 12:05 lies below offset 90, once it
//     has passed the upstream tasks. When the task has processed its partitions that far, Proven becomes 12:05. The
//     offsets are fixed, so the wait ends even if the input never pauses.
//   - By the records. An ordered task processes its records in time order. When it approaches a record from 12:01,
//     Reached becomes 12:01, and the deadline takes effect before that record.
//
// Nothing is stored. After a restart or a rewind, the clock starts at zero again.
type clock struct {
	plan.Clock
	// goals has the proofs whose offsets the task hasn't reached yet, oldest first.
	goals []plan.Progress
	// offered is the time of the latest proof.
	offered int64
	// greatest is the latest [plan.Progress.Greatest].
	greatest int64
	// wrongTime is the latest time ahead of the wall clock for which records may have been waiting.
	wrongTime int64
}

// goalsPerBacklog keeps a long backlog from collecting a goal for every snapshot. Goals are at least the backlog's age
// divided by this number apart.
const goalsPerBacklog = 16

// offer adds a proof to the goals, unless it is already known.
//
// A proof may come from a process whose wall clock is ahead. If it claims 12:05 at 12:00, it says nothing about the input
// of the next five minutes, even once they have passed. So offer caps its time at now.
func (c *clock) offer(p *plan.Progress, now int64) {
	if p.Clock.Proven == 0 || p.Clock.Proven == c.offered {
		return
	}
	c.offered = p.Clock.Proven
	if n := len(c.goals); n >= 2 {
		age := min(c.offered, now) - c.goals[0].Clock.Proven
		if c.goals[n-1].Clock.Proven-c.goals[n-2].Clock.Proven <= age/goalsPerBacklog {
			c.goals = c.goals[:n-1]
		}
	}
	goal := *p
	goal.Clock.Proven = min(goal.Clock.Proven, now)
	c.goals = append(c.goals, goal)
}

// followClock advances the clock to the latest goal that all sources have reached, and reports whether there was one.
func (t *Task) followClock(latest *plan.Progress) bool {
	c := &t.clock
	c.greatest = latest.Greatest
	c.offer(latest, t.cfg.WallTime())
	for i := len(c.goals) - 1; i >= 0; i-- {
		goal := &c.goals[i]
		if !slices.ContainsFunc(t.merge.sources, func(s *source) bool { return s.lacks(goal) }) {
			c.Proven = goal.Clock.Proven
			c.Available = goal.Clock.Available
			c.goals = slices.Delete(c.goals, 0, i+1)
			return true
		}
	}
	return false
}

// lacks reports whether a source may have unprocessed records from before a proof's time.
func (s *source) lacks(goal *plan.Progress) bool {
	if s.spec.Redrive {
		return false
	}
	end, known := s.offsetIn(goal.Inputs[s.index].ClockEnds)
	if !known || s.inherits() {
		return true
	}
	// A record from a wrong clock can stay in the sorter of a source with a disorder bound for an hour.
	if in, sorts := s.input.(*sortingInput); sorts && in.holdsOnlyAfter(goal.Clock.Proven) {
		return in.buffer.offset() < end
	}
	return s.input.position() < end
}

// approachClock advances the clock to the time of the ordered record that runs next.
//
// A time that is ahead of the wall clock is certainly wrong, so it proves nothing. It also carries its partition's time
// along, so that the following records run after those of all other partitions. Only proofs advance the clock then,
// until they have passed the wrong time.
func (t *Task) approachClock(time int64) {
	c := &t.clock
	if time <= c.Reached {
		return
	}
	now := t.cfg.WallTime()
	for _, s := range t.merge.ordered {
		if waiting := t.latestWaiting(s); waiting > now {
			c.wrongTime = max(c.wrongTime, waiting)
		}
	}
	if time <= now && c.wrongTime <= c.Proven {
		c.Reached = time
	}
}

// latestWaiting returns the latest turn time for which a source's records may be waiting while the running source's head
// overtakes them.
//
// Suppose that it is 12:00, and that a record stamped 12:50 has carried an upstream partition's time along. A payment from 11:59
// that follows it then has the turn 12:50. In a repartition topic, three values can reveal that, depending on how far the
// payment has come:
//
//   - latestSorted, if the payment is waiting in this task's sorter.
//   - writers.Time, if all writers have reached 12:50, so that whatever they still send has such a turn.
//   - greatest, if only one task has, possibly several repartitions upstream, while the others keep the watermark low.
func (t *Task) latestWaiting(s *source) int64 {
	if in, ok := s.input.(*sortingRepartitionInput); ok {
		return max(in.latestSorted, in.writers.Time, t.clock.greatest)
	}
	if s == t.running {
		return plan.NoTime
	}
	return s.input.watermark(noHorizon).Time
}

// Clock implements plan.Context. It caps the proven time, because the wall clock may have been set back since the proof.
func (c taskContext) Clock() plan.Clock {
	clock := c.t.clock.Clock
	clock.Proven = min(clock.Proven, c.t.cfg.WallTime())
	return clock
}

// AwaitClock implements plan.Context. Each proof causes a punctuation, so a time that has passed only needs snapshots.
func (c taskContext) AwaitClock(wall int64) {
	if wall > c.t.cfg.WallTime() {
		c.WakeAt(wall)
	} else {
		c.t.hurry()
	}
}
