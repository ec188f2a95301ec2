package task

import (
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
)

// This file lets a rebuild read beyond the serving program's offsets. Package cut explains why.

// HeadStartLimit says how far a rebuild reads beyond the serving program in one input topic.
type HeadStartLimit struct {
	// Time is the latest turn time to include.
	Time int64
	// Available has the offset up to which each partition can be read now. Tasks don't wait for later records.
	Available []int64
}

// readAheadState describes the fetched records that the worker withholds from a source during a rebuild, because they
// are beyond [Task.ReadLimit].
type readAheadState struct {
	// nextTime is the turn time of the first record that the owner holds back. It is valid if hasNext is set.
	nextTime int64
	hasNext  bool
	// wanted is the latest time at which one of the task's records has waited for this source.
	wanted int64
}

// ReadLimit returns the offset from which the owner must hold back a source's fetched records for now. In a rebuild,
// the owner calls it whenever an input topic needs its next chunk.
func (t *Task) ReadLimit(source int, fetched []plan.Record) int64 {
	t.followCut()
	s := t.sources[source]
	s.ahead.hasNext = false
	if s.cut.headStart == nil {
		return s.cut.readUntil()
	}
	if s.buffer.end < s.requiredOffset() || s.hasConfirmedCut() {
		return s.requiredOffset()
	}
	return min(s.endOfHeadStart(fetched), s.cut.available)
}

// requiredOffset returns the offset up to which a source with a head start must read, whatever the records' times are.
func (s *source) requiredOffset() int64 {
	return max(s.cut.readUntil(), s.committed.Input.ReadUntil())
}

// hasConfirmedCut reports whether the source has declared that it has reached the rebuild's current target. Other
// tasks then rely on it to read nothing more until the target moves.
func (s *source) hasConfirmedCut() bool { return s.step.Cut >= s.cut.number }

// endOfHeadStart returns the offset of the first fetched record whose turn is after the head start, or noLimit.
func (s *source) endOfHeadStart(fetched []plan.Record) int64 {
	in := s.input.(externalInput)
	time := in.partitionTime()
	for i := range fetched {
		if in.isLoadedFirst(&fetched[i]) {
			continue
		}
		var ok bool
		time, ok = s.timeAfterFirst(time, fetched[i:])
		if !ok {
			return fetched[i].Offset + 1 // processing the record will report the error, and the task will try again
		}
		if time.Time > max(s.cut.headStart.Time, s.ahead.wanted) {
			s.ahead.nextTime = time.Time
			s.ahead.hasNext = i == 0 // if i > 0, the earlier records in this chunk come next
			return fetched[i].Offset
		}
	}
	return noLimit
}

// timeAfterFirst returns the partition time after records[0], or false if that record can't be decoded at the moment.
// As in a [topicInput], a large jump in event time is accepted unless the following record goes back to the earlier
// time.
func (s *source) timeAfterFirst(before watermark.PartitionTime, records []plan.Record) (watermark.PartitionTime, bool) {
	eventTime, ok := s.host.eventTime(s.index, &records[0])
	after, doubt := before.After(eventTime, records[0].Timestamp, s.spec.Guards)
	if doubt != watermark.Unconfirmed {
		return after, ok
	}
	if len(records) > 1 {
		eventTime, ok = s.host.eventTime(s.index, &records[1])
		if following, _ := after.After(eventTime, records[1].Timestamp, s.spec.Guards); following.Time < after.Jump {
			return after, ok
		}
	}
	return watermark.PartitionTime{Time: after.Jump, Jump: plan.NoTime}, ok
}

// requestUntil reports whether the next record beyond [Task.ReadLimit] is at or before time. If so, the task needs
// that record first, and requestUntil raises the limit to include it.
func (s *source) requestUntil(time int64) bool {
	if s.ahead.nextTime > time {
		return false
	}
	if time > s.ahead.wanted {
		s.ahead.wanted = time
		s.buffer.effort.steps++ // so that the owner calls ReadLimit again before it sleeps
	}
	return true
}

// requestLaterCut reports whether a record with the given time must wait because the rebuild stopped reading this
// source at an earlier time. The source has promised to read no further, so it asks for the whole rebuild's head
// start to be extended.
func (s *source) requestLaterCut(time int64) (mustWait bool) {
	if time <= s.cut.headStart.Time {
		return false
	}
	s.requestHorizon(time + 1)
	return true
}

// awaitHeadStart reports whether a record with the given time must wait until upstream tasks have extended their head
// start. If they don't know about that time yet, the task announces it in its next commit.
//
// This matters in a task that merges an input topic with a repartition topic. Suppose that the head start ends at 12:01,
// and that the input's next price is from 12:05. A proof can show that no order is on its way, but only because the
// upstream tasks are holding back the orders from 12:02. So the price needs a proof that was made for 12:05 or later.
func (m *merge) awaitHeadStart(awaited *source, time int64) (mustWait bool) {
	if !awaited.spec.Internal || len(awaited.proof.Inputs) == 0 {
		return false
	}
	validBefore := awaited.proof.Inputs[awaited.index].ValidBefore
	if validBefore == 0 {
		return false
	}
	for _, s := range m.ordered {
		if s.cut.headStart == nil {
			continue // upstream tasks have already reached the times of the records in a repartition topic
		}
		if isCovered := time < validBefore && time <= s.cut.headStart.Time; isCovered {
			continue
		}
		in := s.input.(externalInput)
		in.seeAhead() // so that one commit covers a whole chunk
		s.requestHorizon(max(time, in.greatestSeen()) + 1)
		mustWait = true
	}
	return mustWait
}

// hasHeadStartLeft reports whether a source that may read past the serving program's offset still has records to
// process before its [HeadStartLimit].
func (s *source) hasHeadStartLeft() bool {
	if s.cut.headStart == nil || s.hasConfirmedCut() {
		return false
	}
	if s.input.position() < max(s.buffer.end, s.requiredOffset()) {
		return true
	}
	nextIsLater := s.ahead.hasNext && s.ahead.nextTime > s.cut.headStart.Time
	return !nextIsLater && s.buffer.end < s.cut.available
}
