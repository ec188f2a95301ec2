package task

import (
	"math"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// drain is a task's part in draining an app: finishing the records in flight while reading as little input as possible.
//
// An order from 12:00 may wait in a repartition topic while the price from 11:59 is still unread. So the joining task
// asks for a horizon just after 12:00, and all tasks process their input up to that horizon and postpone the rest.
// Watermarks stop there too. Otherwise they would close more windows, whose results would need more input, and so on
// to the end of the backlog. progress.Snapshot.Draining computes the horizon from the tasks' checkpoints.
//
// In a handover, the next version can also ask for more input, by giving a partition a target offset. Package cut explains why.
type drain struct {
	active bool
	// horizon is the event time at which the drain stops: later input, and input at that time, is left for the next run.
	// It only grows.
	horizon int64
	// wanted is the greatest horizon that this task has asked for.
	wanted int64
	// unreadable is the record given to [Task.LeaveToNextProgram], or nil.
	unreadable *Record
}

const (
	// closedHorizon is the horizon until some task asks for one. No input is processed.
	closedHorizon = 0
	// noHorizon is the horizon of an app that isn't draining.
	noHorizon = math.MaxInt64
)

// BeginDrain makes the task behave as if it had been created with Config.Drain. If the task has already started, the
// owner must call [Task.Rewind] next.
func (t *Task) BeginDrain() {
	t.drain.active = true
	for _, s := range t.sources {
		// Keep any horizon that an interrupted drain has requested. Dropping the request would move the app's horizon back.
		t.drain.wanted = max(t.drain.wanted, s.committed.Work.WantedHorizon)
	}
}

// resetHorizon returns to the horizon with which a task starts.
func (d *drain) resetHorizon() {
	d.horizon = noHorizon
	if d.active {
		d.horizon = closedHorizon
	}
}

// followTargets applies the latest [Config.Targets].
func (t *Task) followTargets() {
	if !t.drain.active || t.cfg.Targets == nil {
		return
	}
	targets := t.cfg.Targets()
	for _, s := range t.merge.sources {
		s.target = targets.At(s.topic, s.number)
	}
}

// checkDrainLimit implements [source.checkLimit] for a drain. time is from the head's turn.
func (s *source) checkDrainLimit(time int64) reach {
	var mustWait bool
	switch {
	case s.isUnreadable() || s.arrivedTooLate(time):
		s.announceStop()
		return beyondFinalLimit
	case s.isBeforeTarget(): // the drain must finish the head, just like a record in flight
		mustWait = s.awaitHorizon(time, s.horizonForTarget(time))
	default:
		mustWait = s.input.postponeHead(time)
	}
	if mustWait {
		return beyondLimit
	}
	return withinLimit
}

func (s *source) isBeforeTarget() bool {
	if s.inherits() {
		return s.start < s.target
	}
	return s.input.position() < s.target
}

// horizonForTarget returns a horizon that covers the fetched records before the target, so that they don't each need their
// own request. It returns plan.NoTime if the head, which has the given time, needs no new request.
func (s *source) horizonForTarget(time int64) int64 {
	if !s.spec.Ordered || s.inherits() || time < max(s.drain.horizon, s.drain.wanted) {
		return plan.NoTime
	}
	clock := watermark.PartitionTime{Time: time, Jump: plan.NoTime}
	records := recordsBefore(s.buffer.records, s.target)
	for i := range records {
		if r := &records[i]; !s.input.(externalInput).isLoadedFirst(r) {
			eventTime, _ := s.host.eventTime(s.index, r)
			clock, _ = clock.After(eventTime, r.Timestamp, s.spec.Guards)
		}
	}
	return clock.Time + 1 - s.spec.DisorderMS
}

// leavesUnread reports whether the drain needs no record at all from an input topic.
func (d *drain) leavesUnread(spec *plan.Source) bool {
	return d.horizon == closedHorizon || !spec.Timed
}

// awaitHorizon reports whether a record in flight must wait until the drain's horizon has passed the record's time.
// Only ordered records wait. The drain must finish them, so awaitHorizon also requests a later horizon. The request
// extends to atLeast, so that the following records don't each need their own.
func (p *partition) awaitHorizon(time, atLeast int64) bool {
	isWithin := p.drain.horizon != closedHorizon && time < p.drain.horizon
	if isWithin || !p.spec.Ordered {
		return false
	}
	p.requestHorizon(max(closedHorizon+1, time+1, atLeast))
	p.host.hurry()
	return true
}

// requestHorizon asks all tasks to process the input whose event time is less than time. The next commit publishes
// the request.
func (p *partition) requestHorizon(time int64) {
	if time > p.drain.wanted {
		p.drain.wanted = time
		p.host.markDirty()
	}
}

// announcePostponed tells other tasks, through the next commit, that the partition has no unprocessed record before a
// time. They then stop waiting for it.
func (p *partition) announcePostponed(time int64) {
	p.postponed = time
	p.host.markDirty()
	p.host.punctuateSoon()
}

// isPostponedAt reports whether the partition has announced that it has no unprocessed record before a horizon.
func (p *partition) isPostponedAt(horizon int64) bool {
	return p.postponed > 0 && p.postponed >= horizon && p.postponed != checkpoint.UntilNextProgram
}

// arrivedTooLate reports whether a drain must leave the head, which has the given time, for the next run although it is
// before the horizon. See [plan.InputProgress.DrainEnds]. That never applies to an input that sorts, which needs later
// records to release the earlier ones.
func (s *source) arrivedTooLate(time int64) bool {
	in, isOrdinary := s.input.(*topicInput)
	if !isOrdinary || time >= s.drain.horizon {
		return false
	}
	end, isLimited := s.offsetIn(in.drainEnds)
	return isLimited && in.position() >= end
}

// LeaveToNextProgram makes a drain finish without a record that has failed with [plan.ErrOutdated], and without the
// rest of its partition. It applies until the next Rewind.
//
// Suppose that the record is an event from 12:00, and that another partition's event from 12:01 waits for it in a
// repartition topic. Only the next program can read the record, but that program may need the repartition topic to be
// empty before it starts. So the drain treats the partition as if its producer were late: the event from 12:01 runs,
// and the next program counts the record as out of order. The watermark stays at 12:00, so no window closes too early.
//
// A record in an internal topic is in flight, so a drain can't leave it behind.
func (t *Task) LeaveToNextProgram(r Record) {
	if spec := t.sources[r.Source].spec; !spec.Internal && !spec.Redrive {
		t.drain.unreadable = &r
	}
}

// isUnreadable reports whether a source's head is the record given to [Task.LeaveToNextProgram].
func (s *source) isUnreadable() bool {
	return s.drain.unreadable != nil && *s.drain.unreadable == Record{Source: s.index, Offset: s.input.head(1)[0].Offset}
}

// announceStop tells drains and rebuilds that this run will get no further in the partition.
func (p *partition) announceStop() {
	if p.postponed != checkpoint.UntilNextProgram {
		p.announcePostponed(checkpoint.UntilNextProgram)
	}
}

// withdrawUnreadable undoes announceStop after a retry has succeeded.
func (p *partition) withdrawUnreadable() {
	if p.postponed == checkpoint.UntilNextProgram {
		p.postponed = 0
	}
}
