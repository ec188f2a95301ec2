package run

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
)

// Never is the time of the next timer if there is none.
const Never = math.MaxInt64

// TimerQueue is a part of an operator whose timers are due at exact event times.
type TimerQueue interface {
	// Due returns the time of the first timer, or [Never].
	Due() (int64, error)
	// Fire runs and removes that timer.
	Fire() error
}

// TimerService runs the work of a task that is due at a time.
//
// A timer in event time fires before the first record whose stamp reaches its time. Punctuate would not be exact enough for
// results that must be the same in each run, because the number of records between two calls depends on timing. So the sources
// ask the service before each record.
//
// A million timers can be due at once, and one transaction for all of them would fill the memory and time out. So this work
// yields to a commit after any step, as records do.
type TimerService struct {
	ctx  plan.Context
	at   *current
	time *EventTime
	// queues is in the order of records. No timer is due before next.
	queues []TimerQueue
	next   int64
	// unfinishedSince is the wall time since which work has waited that is due, or 0. yielded is set if the last
	// punctuation has left any.
	unfinishedSince int64
	yielded         bool
}

func newTimerService(ctx plan.Context, at *current, time *EventTime) TimerService {
	return TimerService{ctx: ctx, at: at, time: time, next: Never}
}

// Add adds the queue of an operator while that is compiled.
func (s *TimerService) Add(q TimerQueue) {
	s.queues = slices.Insert(s.queues, 0, q)
	s.Announce(0) // its store may have timers
}

// Announce tells the service that a queue has a new timer.
func (s *TimerService) Announce(time int64) { s.next = min(s.next, time) }

// earliest returns the queue whose timer is due first, and its time. The earlier queue wins a tie.
func earliest(queues []TimerQueue) (first TimerQueue, time int64, err error) {
	time = Never
	for _, q := range queues {
		due, err := q.Due()
		if err != nil {
			return nil, 0, err
		}
		if due < time {
			first, time = q, due
		}
	}
	return first, time, nil
}

// FireFirst fires the earliest timer of some queues, and reports whether one was due at a time.
func (s *TimerService) FireFirst(queues []TimerQueue, time int64) (bool, error) {
	first, due, err := earliest(queues)
	if err != nil || due > time {
		return false, err
	}
	return true, s.fire(first)
}

func (s *TimerService) fire(q TimerQueue) error {
	at := s.at
	stamp, record, redrive := at.Stamp, at.record, at.Redrive
	at.record, at.Redrive = nil, nil // neither errors nor results belong to the current record
	err := q.Fire()
	at.Stamp, at.record, at.Redrive = stamp, record, redrive
	return err
}

// fireBefore fires the timers that come before a record, in the order of their times. It reports whether all have fired.
// Otherwise the task has been interrupted, and must offer the record again. Nothing has seen the record or its time by then.
func (s *TimerService) fireBefore(r *plan.Record, eventTime int64) (done bool, err error) {
	time := s.ctx.Approach(r, eventTime)
	for fired := false; s.next <= time; fired = true {
		first, due, err := earliest(s.queues)
		if err != nil {
			return false, err
		}
		if s.next = due; due > time {
			break
		}
		if fired && s.ctx.Interrupted() {
			return false, nil
		}
		s.time.fired = max(s.time.fired, due)
		if err := s.fire(first); err != nil {
			return false, err
		}
	}
	return true, nil
}

// WorkOff calls step until it reports that nothing was due. If the task is interrupted first, the next punctuation follows
// at once, so the operator must call WorkOff from Punctuate.
func (s *TimerService) WorkOff(step func() (worked bool, err error)) error {
	for {
		if worked, err := step(); !worked || err != nil {
			return err
		}
		if s.ctx.Interrupted() {
			s.ContinueLater()
			return nil
		}
	}
}

// ContinueLater asks for a punctuation, because work is left that is due.
func (s *TimerService) ContinueLater() {
	if s.yielded = true; s.unfinishedSince == 0 {
		s.unfinishedSince = max(1, s.ctx.WallTime())
	}
	s.ctx.(plan.CallContext).WakeAt(0)
}

// punctuate lets all operators do what is due.
func (s *TimerService) punctuate() error {
	s.yielded = false
	err := s.time.advance(Stateful.Punctuate)
	if !s.yielded && s.unfinishedSince != 0 {
		s.unfinishedSince = 0
		s.ctx.Changed() // the metadata of the last commit says that work is unfinished
	}
	return err
}

// reportUnfinished tells the task about unfinished work before a commit. It counts like a call without a result, so that neither
// other tasks nor --until-end take the input for processed.
func (s *TimerService) reportUnfinished() {
	if s.unfinishedSince != 0 {
		s.ctx.(plan.CallContext).Calling(s.unfinishedSince)
	}
}
