package run

import (
	"fmt"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// A schedule fires the entries of a [timeIndex] when their time has come. Timers and Delay are built on it. Times are in
// milliseconds since the Unix epoch.
//
// An entry of event time fires when the watermark has passed it, or before the first record with a later stamp, whichever
// comes first. In an ordered task both come to the same place among the records, so results do not depend on timing.
type schedule struct {
	*timeIndex
	wall bool
	// fire runs an entry.
	fire func(due int64, id, row []byte) error
	// group has the schedules whose entries fire in one order: this one, or all timers of event time of its processor.
	group     []TimerQueue
	watermark int64
}

func newSchedule(i *Instance, n *graph.Node, wall bool) *schedule {
	s := &schedule{timeIndex: newTimeIndex(i, n.Name, n.Store.Name), wall: wall, watermark: plan.NoTime}
	s.group = []TimerQueue{s}
	i.Register(s)
	if !wall {
		i.Timers.Add(s)
	}
	return s
}

// arm returns the time for an entry that is added now, and makes sure that the schedule runs then. An entry in the past fires
// as soon as possible.
func (s *schedule) arm(at int64) int64 {
	if s.wall {
		at = max(at, s.i.Ctx.WallTime())
		s.i.Ctx.(plan.CallContext).WakeAt(at)
		return at
	}
	at = max(at, s.i.Stamp.Time)
	s.i.Timers.Announce(at + 1)
	return at
}

// checkSize returns an error if a row is too large for the changelog.
func (s *schedule) checkSize(row []byte) error {
	if len(row) >= largeRow {
		if size, limit := s.i.Ctx.RowSize(s.storeName, row); limit > 0 && size > limit {
			return fmt.Errorf("the value has %d bytes, but the changelog of %q accepts %d: make it smaller", size, s.storeName, limit)
		}
	}
	return nil
}

// Due implements [TimerQueue]. Event time must have passed an entry, while the clock only has to reach it.
func (s *schedule) Due() (int64, error) {
	due, err := s.next()
	if due != Never && !s.wall {
		due++
	}
	return due, err
}

// Fire implements [TimerQueue].
func (s *schedule) Fire() error {
	due, id, row, err := s.pop()
	if err != nil || row == nil {
		return err
	}
	if s.i.Stamp = s.i.Time.Created(due); s.wall {
		s.i.Stamp.Time = s.i.Time.Now()
	}
	return s.fire(due, id, row)
}

func (s *schedule) Open() error { return s.wake() }

// wake asks for a punctuation at the first entry of the clock.
func (s *schedule) wake() error {
	due, err := s.next()
	if s.wall && err == nil && due != Never {
		s.i.Ctx.(plan.CallContext).WakeAt(due)
	}
	return err
}

// now returns the time up to which entries are due without a record.
func (s *schedule) now() int64 {
	if s.wall {
		return s.i.Ctx.WallTime()
	}
	return s.watermark
}

// Punctuate fires the entries that are due.
func (s *schedule) Punctuate() error {
	if err := s.i.Timers.WorkOff(func() (bool, error) { return s.i.Timers.FireFirst(s.group, s.now()) }); err != nil {
		return err
	}
	return s.wake()
}

// Flush fires nothing, but the watermark may just have passed some entries.
func (s *schedule) Flush() error {
	due, err := s.Due()
	if err != nil {
		return err
	}
	if !s.wall && due <= s.watermark {
		s.i.Timers.ContinueLater()
	}
	return nil
}

// Follow implements [Timed].
func (s *schedule) Follow(watermark int64) { s.watermark = watermark }

// Hold implements [Timed]. Results have the time at which their entry fires, so only entries that are overdue hold the
// watermark back.
func (s *schedule) Hold(w plan.Watermark) plan.Watermark {
	if s.wall {
		return w
	}
	due, err := s.next()
	if err != nil { // the next punctuation reports it
		return plan.Watermark{Time: plan.NoTime, Busy: true}
	}
	return plan.Watermark{Time: min(w.Time, due), Busy: w.Busy || due < w.Time}
}
