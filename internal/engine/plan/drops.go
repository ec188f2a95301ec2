package plan

import (
	"errors"
	"fmt"
	"time"
)

// DropReason is the reason for which an operator drops a record.
type DropReason string

// The reasons.
const (
	// DropLate: the source partition of the record had passed its windows, or the record is before the history of a
	// versioned table.
	DropLate DropReason = "late"
	// DropClosed: the record is not late, but its windows have closed, because its partition was idle or by the clock.
	DropClosed DropReason = "window-closed"
	// DropError: a function or serde failed, and the error policy of the operator is to skip the record.
	DropError DropReason = "error"
	// DropDeadLetter: like DropError, but the record was written to the dead-letter topic.
	DropDeadLetter DropReason = "dead-letter"
	// DropNullKey: the record has no key, but the operator needs one.
	DropNullKey DropReason = "null-key"
	// DropNullValue: the record has no value, but the operator needs one.
	DropNullValue DropReason = "null-value"
	// DropDuplicate: a record with the same key has passed recently.
	DropDuplicate DropReason = "duplicate"
	// DropUnmatched: an inner join has found no row of its table for the record, or the record has waited in vain for one, or for a partner in another stream.
	DropUnmatched DropReason = "unmatched"
	// DropProvisional: the record is a provisional result, which operators with state do not get. See [HeaderProvisional].
	DropProvisional DropReason = "provisional"
	// DropPartial: the result would lack records, because its window had begun before a deploy added the operator. See [deploy.Start].
	DropPartial DropReason = "partial-window"
)

const (
	// LongStreak is the number of consecutive dropped records at which an operator reports a problem.
	LongStreak = 1000
	// StreakPause is the time between the attempts of an operator that has paused after a streak of failures.
	StreakPause = 10 * time.Second
)

// Streak is a run of consecutive records that an operator has dropped after errors, in one task or one partition of a sink.
type Streak struct {
	Operator string
	// Length is the number of records. It returns to 0 when a record succeeds.
	Length int
	// Example is the text of one of the errors. It is set once the streak is long.
	Example string
}

// Extend adds a record. After each LongStreak records it returns an error to report, and otherwise nil.
func (s *Streak) Extend(cause error) error {
	if s.Length++; s.Length%LongStreak != 0 {
		return nil
	}
	s.Example = cause.Error()
	return fmt.Errorf("%d records in a row have failed and were dropped, so the cause is probably not in the records: "+
		"fix it, and use topology.Temporary or PauseAfter to keep such records: %w", s.Length, cause)
}

// StreakContext is a [Context] that keeps counts for operators while it replaces their [Processor].
type StreakContext interface {
	// Streak returns the streak of an operator, which the operator updates.
	Streak(operator string) *Streak
}

// ErrPaused is wrapped by the errors of [PausedError].
var ErrPaused = errors.New("paused")

// PausedError reports that an operator keeps a record because so many have failed before it.
func PausedError(length int, err error) error {
	return fmt.Errorf("%w after %d records in a row have failed: fix the cause, or restart the process to drop further records: %w", ErrPaused, length, err)
}
