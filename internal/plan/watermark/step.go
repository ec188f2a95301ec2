package watermark

import "github.com/leatlog/leat/internal/plan"

// Step looks at the records that follow a large step, to decide when the record that makes the step is processed. It is for
// partitions that are processed in offset order.
//
// Suppose that a partition is at 12:00, and its next record is from 15:00. That record is processed at 15:00, unless its clock
// is evidently wrong:
//
//	followed by            verdict
//	15:01                  Confirmed
//	12:01, 15:01, 15:02    Plausible: the record from 12:01 is a straggler
//	12:01, 12:02           Wrong: time goes on without the record, so it is processed at 12:00
//
// If a wrong record waited for 15:00, three hours of timers and other input would overtake the good records behind it.
//
// A straggler with the same key also makes the step Wrong. Otherwise the straggler would have the earlier turn, and a task
// downstream could swap the two records.
type Step struct {
	guards plan.Guards
	// before has the step as its Jump.
	before PartitionTime
	// now is the partition's time after the records so far.
	now PartitionTime
	// settled is the time that the first following record leaves of the step. It is valid if isContradicted is set.
	settled        PartitionTime
	isContradicted bool
}

// Verdict is what the following records say about a step.
type Verdict uint8

// The verdicts.
const (
	Undecided Verdict = iota
	Confirmed
	Plausible
	Wrong
)

// Lookahead is how many following records can affect the verdict. A step that is still undecided then counts as Plausible.
const Lookahead = 100

// NewStep returns the Step for a record for which [PartitionTime.After] has returned p and Unconfirmed.
func NewStep(p PartitionTime, g plan.Guards) Step { return Step{guards: g, before: p, now: p} }

// Add looks at the next record. Call it until the verdict is no longer Undecided.
func (s *Step) Add(eventTime, written int64, hasSameKey bool) Verdict {
	if eventTime == plan.NoTime || s.guards.IsAhead(eventTime, written) {
		if hasSameKey && s.now.Latest() < s.before.Jump { // the record takes the partition's time, and so has the earlier turn
			return Wrong
		}
		return Undecided
	}
	s.now, _ = s.now.After(eventTime, written, s.guards)
	hasCaughtUp := s.now.Time >= s.before.Jump
	isFirst := !s.isContradicted
	switch {
	case hasCaughtUp && isFirst:
		return Confirmed
	case hasCaughtUp:
		return Plausible
	case eventTime >= s.before.Jump: // another unconfirmed step, perhaps from the same clock
		return Undecided
	case isFirst:
		s.settled = s.before.settle(eventTime, s.guards)
		s.isContradicted = true
	}
	isFarBehind := s.before.Jump-eventTime > s.guards.JumpMS
	timeGoesOn := !isFirst && isFarBehind && eventTime >= s.before.Time
	if hasSameKey || timeGoesOn {
		return Wrong
	}
	return Undecided
}

// IsContradicted reports whether a following record has failed to confirm the step.
func (s *Step) IsContradicted() bool { return s.isContradicted }

// After returns the partition's time after the record, and the time at which the record is processed. Whatever the verdict is,
// the next record leads to the same [PartitionTime].
func (s *Step) After(v Verdict) (_ PartitionTime, turn int64) {
	switch {
	case v == Confirmed:
		return PartitionTime{s.before.Jump, plan.NoTime}, s.before.Jump
	case v != Wrong:
		return s.before, s.before.Jump
	case !s.isContradicted:
		return s.before, s.before.Time
	case s.before.isJump(s.settled.Time, s.guards): // the partition has been quiet, so the next record is the better guess
		return s.settled, s.settled.Time
	}
	return PartitionTime{s.before.Time, plan.NoTime}, s.before.Time
}
