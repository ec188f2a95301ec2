package task

import (
	"bytes"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
)

// This file decides when a [topicInput] processes a record whose event time is a large step ahead. In a backlog, the following
// records decide, see [watermark.Step]. Live, they may not be written yet.
//
// A topic that gets a record every hour must not wait for the next one, so the record runs at its own time. The watermark stays
// behind until the next record confirms the step, or until the partition is idle.
//
// Only a record that is ahead of the wall clock waits a few seconds for its successors, because it can't be right. If the next
// record confirms the step, the clock has no say. Otherwise that one record is enough to show that the producer's clock is wrong.

const (
	// successorWaitMS is how long a record that is ahead of the clock waits for the records that follow it.
	successorWaitMS = 3000
	// farFutureMS is how far ahead of the clock an unconfirmed time may be, and still be used.
	farFutureMS = int64(time.Hour / time.Millisecond)
)

// examinedHead is what a [topicInput] has found out about its head.
type examinedHead struct {
	state headState
	// turn is the time at which the head runs, and after is the partition's time afterward.
	turn  int64
	after watermark.PartitionTime
	// The remaining fields are set only if the head makes a large step. step is the result of [watermark.PartitionTime.After].
	isStep  bool
	isWrong bool
	step    watermark.PartitionTime
	// since is the wall time at which the head was first examined.
	since int64
}

type headState uint8

const (
	unexamined headState = iota
	decided
	// lastRecords means that the partition has too few records to decide on a step. The head may run, but until it does, further
	// records can change its turn.
	lastRecords
	// awaitingRecords means that the head must not run before further records are fetched.
	awaitingRecords
)

func (h *examinedHead) isUndecided() bool {
	return h.state == lastRecords || h.state == awaitingRecords
}

var _ plan.StepGate = taskContext{}

// Admits implements plan.StepGate.
func (c taskContext) Admits(r *plan.Record, eventTime int64) bool {
	switch in := c.t.running.input.(type) {
	case *topicInput:
		return in.admits(r, eventTime)
	case *inheritedInput:
		return in.admits(r, eventTime)
	case ancestorInput:
		return in.admits(r, eventTime)
	}
	return true // the other inputs need no lookahead
}

// Admits implements plan.StepGate.
func (provisionalContext) Admits(*plan.Record, int64) bool { return true }

// admits stops a batch before a large step, so that the record can be examined as the head.
func (in *topicInput) admits(r *plan.Record, eventTime int64) bool {
	isOrdinary := in.time.Time != plan.NoTime && eventTime-in.time.Time <= in.spec.Guards.JumpMS
	if isOrdinary || in.isExamined(r) || !in.spec.Timed || in.isLoadedFirst(r) {
		return true
	}
	_, doubt := in.time.After(eventTime, r.Timestamp, in.spec.Guards)
	in.mustExamine = doubt == watermark.Unconfirmed
	return !in.mustExamine
}

func (in *topicInput) isExamined(r *plan.Record) bool {
	return in.examined.state != unexamined && r.Offset == in.buffer.offset()
}

// examineIfNeeded examines a head that has stopped a batch. Other heads are examined only if the merge asks for their turns.
func (in *topicInput) examineIfNeeded() {
	if in.mustExamine || in.examined.isUndecided() {
		in.peek()
	}
}

// examine brings in.examined up to date. A head that can't be decoded has no event time, so it runs next and reports its error.
func (in *topicInput) examine(head *plan.Record) {
	h := &in.examined
	if h.state == unexamined {
		in.mustExamine = false
		eventTime, _ := in.host.headEventTime(in.index, head)
		after, doubt := in.time.After(eventTime, head.Timestamp, in.spec.Guards)
		*h = examinedHead{state: decided, turn: in.latest(after), after: after}
		if doubt == watermark.Unconfirmed && in.spec.Timed {
			*h = examinedHead{state: awaitingRecords, isStep: true, step: after, since: in.host.cfg.WallTime()}
		}
	}
	if h.isUndecided() {
		in.judgeStep(h)
	}
	if h.state != awaitingRecords {
		in.seen = max(in.seen, in.leadingTime(h.after.Time, h.turn))
	}
}

// leadingTime returns the time that idle topics may follow: an unconfirmed time only if the clock has reached it.
func (in *topicInput) leadingTime(confirmed, unconfirmed int64) int64 {
	if unconfirmed > confirmed && in.host.aheadOfClock(unconfirmed) <= in.spec.Guards.JumpMS {
		return unconfirmed
	}
	return confirmed
}

// lastStep returns the time of a record that has run at its own time and still awaits confirmation, or else the partition time.
// A record that was too far in the future hasn't moved the task's time, and doesn't count even when the clock gets closer to it.
func (in *topicInput) lastStep() int64 {
	if in.time.Jump > in.host.StreamTime() {
		return in.time.Time
	}
	return in.time.Latest()
}

// judgeStep decides on the head's step as far as the fetched records allow, and asks for more records if they don't suffice.
func (in *topicInput) judgeStep(h *examinedHead) {
	step := watermark.NewStep(h.step, in.spec.Guards)
	verdict, mayLearnMore := in.lookAhead(&step)
	ahead := in.host.aheadOfClock(h.step.Jump)
	isAheadOfClock := ahead > in.spec.Guards.JumpMS
	isPatient := isAheadOfClock && in.host.cfg.WallTime()-h.since < successorWaitMS

	switch {
	case verdict != watermark.Confirmed && isAheadOfClock && step.IsContradicted():
		verdict = watermark.Wrong
		h.state = decided
	case !mayLearnMore:
		h.state = decided
	case in.buffer.caughtUp && !isPatient:
		h.state = lastRecords
	default:
		h.state = awaitingRecords
	}
	if verdict == watermark.Undecided && ahead > farFutureMS {
		verdict = watermark.Wrong
	}
	h.isWrong = verdict == watermark.Wrong
	h.after, h.turn = step.After(verdict)
	if h.isUndecided() {
		in.buffer.retain()
	}
}

// isTrustedAheadOfClock reports whether a record runs at a time in the future, because no record has come to contradict it.
func (in *topicInput) isTrustedAheadOfClock(r *plan.Record) bool {
	h := &in.examined
	return h.isStep && h.state == lastRecords && in.isExamined(r) && in.host.aheadOfClock(h.turn) > in.spec.Guards.JumpMS
}

// warnOfFutureTime names such a record, so that users can find the cause if later records turn out to be late.
func (in *topicInput) warnOfFutureTime(r *plan.Record, eventTime int64) {
	ahead := time.Duration(in.host.aheadOfClock(eventTime)) * time.Millisecond
	in.host.warn(in.spec.Operator, fmt.Errorf("the event time %s at %s-%d@%d is %v ahead of the clock, and no record has followed to contradict it; "+
		"timers up to that time fire now, and final windows will close if the partition becomes idle: "+
		"check the producer's clock, or reject such records with MaxAhead",
		plan.TimeText(eventTime), in.topic, in.fetchedPartition(), r.Offset, ahead.Round(time.Second)))
}

// lookAhead shows the fetched records after the head to a step, until they lead to a verdict. mayLearnMore is set if fetching further
// records can help. It can't if one of them is undecodable for now, for example during an outage of the schema registry.
func (in *topicInput) lookAhead(step *watermark.Step) (_ watermark.Verdict, mayLearnMore bool) {
	records := in.buffer.first(1 + watermark.Lookahead)
	key := records[0].Key
	for i := 1; i < len(records); i++ {
		r := &records[i]
		if in.isLoadedFirst(r) {
			continue
		}
		eventTime, isKnown := in.host.eventTime(in.index, r)
		verdict := step.Add(eventTime, r.Timestamp, key != nil && bytes.Equal(r.Key, key))
		if verdict != watermark.Undecided || !isKnown {
			return verdict, false
		}
	}
	return watermark.Undecided, len(records) <= watermark.Lookahead && !in.buffer.reachedLimit()
}

// latest returns a partition's time including an unconfirmed step, unless that step leads far into the future.
func (e *externalPartition) latest(p watermark.PartitionTime) int64 {
	if p.Jump == plan.NoTime || e.host.aheadOfClock(p.Jump) > farFutureMS {
		return p.Time
	}
	return p.Latest()
}

// aheadOfClock returns how many milliseconds an event time lies in the future, or 0 if the task can't tell.
func (t *Task) aheadOfClock(eventTime int64) int64 {
	if t.cfg.Present == nil {
		return 0
	}
	return eventTime - t.cfg.Present()
}
