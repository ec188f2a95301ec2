package task

import "github.com/leatlog/leat/internal/plan"

// This file handles the records that a rebuild has processed before the app, because the previous program left them in flight.

// rebuiltIn returns the [plan.Stamp.RebuiltIn] that follows from a record's offset.
func (s *source) rebuiltIn(offset int64) int64 {
	for i := range s.inFlight {
		if s.inFlight[i].Includes(s.number, offset) {
			return s.inFlight[i].Generation
		}
	}
	return 0
}

// wasRebuilt reports whether a rebuild has already processed one of the source's records.
func (s *source) wasRebuilt(r *plan.Record) bool {
	isMarked := s.spec.Internal && plan.StampOf(r).RebuiltIn != 0
	return isMarked || s.rebuiltIn(r.Offset) != 0
}

// isSuperseded reports whether a deploy has decided that no operator needs a record.
func (s *source) isSuperseded(offset int64) bool {
	for i := range s.inFlight {
		if s.inFlight[i].Superseded && s.inFlight[i].Includes(s.number, offset) {
			return true
		}
	}
	return false
}

// passSuperseded advances the task's time past the superseded records at the start of a batch, and returns their number.
func (t *Task) passSuperseded(s *source, records []plan.Record) (n int) {
	for n < len(records) && s.isSuperseded(records[n].Offset) {
		t.time.streamTime = max(t.time.streamTime, plan.StampOf(&records[n]).Time)
		n++
	}
	return n
}
