package timers

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// A Schedule fires the entries of an [Index] when they are due. Timers and Delay are built on it. Times are in
// milliseconds since the Unix epoch.
//
// The [run.TimerService] fires event-time entries. The Schedule fires wall-time entries itself.
type Schedule struct {
	*Index
	Wall bool
	// OnFire handles a due entry. For an event-time entry, the current stamp already has the timer's time. OnFire must
	// extend it to break ties, using [run.EventTime.WithKey] or [run.EventTime.WithArrival].
	OnFire func(due int64, id, row []byte) error
	// owner is the operator that owns the timers. group distinguishes the operator's schedules.
	owner *graph.Node
	group int64
}

// NewSchedule returns the schedule in a node's store. wall selects wall time instead of event time. The operator must
// set OnFire and call Start.
func NewSchedule(i *run.Instance, n *graph.Node, wall bool) *Schedule {
	return &Schedule{Index: NewIndex(i, n.Name, n.Store.Name), Wall: wall}
}

// Start registers the schedule with the task. If owner has several schedules, group determines their firing order.
func (s *Schedule) Start(owner *graph.Node, group int64) {
	s.owner = owner
	s.group = group
	s.i.Register(s)
	if !s.Wall {
		s.i.Timers.Add(s, owner, group)
	}
}

// Arm returns the due time to use for a new entry, and ensures that the schedule wakes up then. A time in the past is
// moved up to the present.
func (s *Schedule) Arm(at int64) int64 {
	if s.Wall {
		at = max(at, s.i.Ctx.WallTime())
		s.i.Ctx.(plan.CallContext).WakeAt(at)
		return at
	}
	at = max(at, s.i.Stamp.Time)
	if at == s.i.Stamp.Time && s.i.Stamp.Rank >= s.i.Time.Rank(s.owner) {
		at++ // this millisecond's timers may already have fired
	}
	s.i.Timers.Announce(at + 1)
	return at
}

// Due implements [run.TimerQueue]. Event time must pass an entry's time, whereas wall time only has to reach it.
func (s *Schedule) Due() (int64, error) {
	due, err := s.Next()
	if due != run.Never && !s.Wall {
		due++
	}
	return due, err
}

// Fire implements [run.TimerQueue].
func (s *Schedule) Fire() error {
	due, id, row, err := s.Pop()
	if err != nil || row == nil {
		return err
	}
	s.i.Stamp = s.i.Time.Timer(s.owner, due, s.group)
	if s.Wall {
		s.i.Stamp = s.i.Time.Unordered()
	}
	return s.OnFire(due, id, row)
}

// Open implements [run.Stateful].
func (s *Schedule) Open() error { return s.wake() }

// wake requests a punctuation for the earliest wall-time entry.
func (s *Schedule) wake() error {
	due, err := s.Next()
	if s.Wall && err == nil && due != run.Never {
		s.i.Ctx.(plan.CallContext).WakeAt(due)
	}
	return err
}

// Punctuate fires the wall-time entries that are due.
func (s *Schedule) Punctuate() error {
	if !s.Wall {
		return nil
	}
	err := s.i.Timers.WorkOff(func() (bool, error) {
		if due, err := s.Next(); err != nil || due > s.i.Ctx.WallTime() {
			return false, err
		}
		return true, s.i.Timers.Aside(s.owner.ID, s.Fire)
	})
	if err != nil {
		return err
	}
	return s.wake()
}

// Flush implements [run.Stateful].
func (s *Schedule) Flush() error { return nil }

// Follow implements [run.Timed].
func (s *Schedule) Follow(int64) {}

// Hold implements [run.Timed].
func (s *Schedule) Hold(w plan.Watermark) plan.Watermark {
	if s.Wall {
		return w
	}
	return run.HoldForTimers(s, w)
}
