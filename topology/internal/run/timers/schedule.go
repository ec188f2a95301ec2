package timers

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// A Schedule fires the entries of an [Index] when they are due. Timers and Delay are built on it. Times are in
// milliseconds since the Unix epoch.
//
// The [run.TimerService] fires the entries.
type Schedule struct {
	*Index
	// clock is nil if the entries are in event time.
	clock *run.Clock
	// OnFire handles a due entry. For an event-time entry, the current stamp already has the timer's time. OnFire must
	// extend it to break ties, using [run.EventTime.WithKey] or [run.EventTime.WithArrival].
	OnFire func(due int64, id, row []byte) error
	// node has the store.
	node *graph.Node
	// owner is the operator that owns the timers. group distinguishes the operator's schedules.
	owner *graph.Node
	group int64
}

// NewSchedule returns the schedule in a node's store. The operator must set OnFire and call Start.
func NewSchedule(i *run.Instance, n *graph.Node) *Schedule {
	return &Schedule{Index: NewIndex(i, n.Name, n.Store.Name), node: n}
}

// Start registers the schedule with the task. If owner has several schedules, group determines their firing order.
func (s *Schedule) Start(owner *graph.Node, group int64) {
	s.owner = owner
	s.group = group
	s.i.Register(s)
	if s.node.ReadsClock {
		s.clock = s.i.NewClock(owner, s.node.ClockIdleMS)
		s.i.Timers.AddByClock(s, owner, s.clock)
	} else {
		s.i.Timers.Add(s, owner, group)
	}
}

// Arm returns the due time to use for a new entry, and ensures that the schedule wakes up then. A time in the past is
// moved up to the present. On the wall clock, the present is how far the operator has processed its input, so the entry
// still waits for the rest of a backlog.
func (s *Schedule) Arm(at int64) int64 {
	if s.clock != nil {
		at = max(at, min(s.clock.Now()+1, s.i.Ctx.WallTime()))
		s.i.Ctx.WakeAt(at)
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
	if due != run.Never && s.clock == nil {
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
	if s.clock == nil {
		s.i.Stamp = s.i.Time.Timer(s.owner, due, s.group)
	}
	return s.OnFire(due, id, row)
}

// Open implements [run.Stateful], as do Punctuate and Flush.
func (s *Schedule) Open() error      { return nil }
func (s *Schedule) Punctuate() error { return s.i.Timers.FireByClock(s.owner) }
func (s *Schedule) Flush() error     { return nil }

// Follow implements [run.Timed].
func (s *Schedule) Follow(int64) {}

// Hold implements [run.Timed]. An entry on the clock may be waiting for the end of a backlog. If it was due at 11:59, the
// backlog's later records must not close a window at 12:00 before it has fired.
func (s *Schedule) Hold(w plan.Watermark) plan.Watermark {
	held := run.HoldForTimers(s, w)
	if s.clock == nil {
		return held
	}
	if held.Due <= s.i.Ctx.WallTime() {
		w.Time = held.Time
		w.Busy = held.Busy // or the watermark would skip this task once its input is idle
	}
	return w
}
