package timers

import (
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// A Schedule fires the entries of an [Index] when their time has come. Timers and Delay are built on it. Times are in
// milliseconds since the Unix epoch.
//
// An entry of event time fires when the watermark has passed it, or before the first record with a later stamp, whichever
// comes first. In an ordered task both come to the same place among the records, so results do not depend on timing.
type Schedule struct {
	*Index
	Wall bool
	// OnFire runs an entry.
	OnFire func(due int64, id, row []byte) error
	// Group has the schedules whose entries fire in one order: this one, or all timers of event time of its processor.
	Group     []run.TimerQueue
	watermark int64
}

// NewSchedule returns the schedule in the store of a node. wall is set if its times are those of the clock. The operator must
// set OnFire.
func NewSchedule(i *run.Instance, n *graph.Node, wall bool) *Schedule {
	s := &Schedule{Index: NewIndex(i, n.Name, n.Store.Name), Wall: wall, watermark: plan.NoTime}
	s.Group = []run.TimerQueue{s}
	i.Register(s)
	if !wall {
		i.Timers.Add(s)
	}
	return s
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
	if s.i.Stamp = s.i.Time.Created(due); s.Wall {
		s.i.Stamp.Time = s.i.Time.Now()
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

// now returns the time up to which entries are due without a record.
func (s *Schedule) now() int64 {
	if s.Wall {
		return s.i.Ctx.WallTime()
	}
	return s.watermark
}

// Punctuate fires the entries that are due.
func (s *Schedule) Punctuate() error {
	if err := s.i.Timers.WorkOff(func() (bool, error) { return s.i.Timers.FireFirst(s.Group, s.now()) }); err != nil {
		return err
	}
	return s.wake()
}

// Flush fires nothing, but the watermark may just have passed some entries.
func (s *Schedule) Flush() error {
	due, err := s.Due()
	if err != nil {
		return err
	}
	if !s.Wall && due <= s.watermark {
		s.i.Timers.ContinueLater()
	}
	return nil
}

// Follow implements [run.Timed].
func (s *Schedule) Follow(watermark int64) { s.watermark = watermark }

// Hold implements [run.Timed]. Results have the time at which their entry fires, so only entries that are overdue hold the
// watermark back.
func (s *Schedule) Hold(w plan.Watermark) plan.Watermark {
	if s.Wall {
		return w
	}
	due, err := s.Next()
	if err != nil { // the next punctuation reports it
		return plan.Watermark{Time: plan.NoTime, Busy: true}
	}
	return plan.Watermark{Time: min(w.Time, due), Busy: w.Busy || due < w.Time}
}
