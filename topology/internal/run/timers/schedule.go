package timers

import (
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// A Schedule fires the entries of an [Index] when their time has come. Timers and Delay are built on it. Times are in
// milliseconds since the Unix epoch.
//
// The [run.TimerService] fires the entries in event time, and the schedule itself those of the clock.
type Schedule struct {
	*Index
	Wall bool
	// OnFire runs an entry. In event time, the current stamp is that of the timer, to which OnFire adds the path.
	OnFire func(due int64, id, row []byte) error
	// owner is the operator whose timers these are, and group tells its schedules apart.
	owner *graph.Node
	group int64
}

// NewSchedule returns the schedule in the store of a node. wall is set if its times are those of the clock. The operator must
// set OnFire and call Start.
func NewSchedule(i *run.Instance, n *graph.Node, wall bool) *Schedule {
	return &Schedule{Index: NewIndex(i, n.Name, n.Store.Name), Wall: wall}
}

// Start lets the task run the schedule for an operator. If that has several, group is the place of this one among them.
func (s *Schedule) Start(owner *graph.Node, group int64) {
	s.owner = owner
	s.group = group
	s.i.Register(s)
	if !s.Wall {
		s.i.Timers.Add(s, owner, group)
	}
}

// Arm returns the time for an entry that is added now, and makes sure that the schedule runs then. An entry in the past fires
// as soon as possible.
func (s *Schedule) Arm(at int64) int64 {
	if s.Wall {
		at = max(at, s.i.Ctx.WallTime())
		s.i.Ctx.(plan.CallContext).WakeAt(at)
		return at
	}
	at = max(at, s.i.Stamp.Time)
	if at == s.i.Stamp.Time && s.i.Stamp.Rank >= s.i.Time.Rank(s.owner) {
		at++ // the timers of this operator and time are firing already, so its turn could be over
	}
	s.i.Timers.Announce(at + 1)
	return at
}

// Due implements [run.TimerQueue]. Event time must have passed an entry, while the clock only has to reach it.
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

// wake asks for a punctuation at the first entry of the clock.
func (s *Schedule) wake() error {
	due, err := s.Next()
	if s.Wall && err == nil && due != run.Never {
		s.i.Ctx.(plan.CallContext).WakeAt(due)
	}
	return err
}

// Punctuate fires the entries that are due by the clock.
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
