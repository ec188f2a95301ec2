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
	// DropLate means that partition time had passed the record's windows, or that the record is older than a versioned
	// table's history.
	DropLate DropReason = "late"
	// DropClosed means that the record isn't late, but its windows closed while its partition was idle, or by wall
	// time.
	DropClosed DropReason = "window-closed"
	// DropError means that a function or serde failed, and the operator's error policy skips the record.
	DropError DropReason = "error"
	// DropDeadLetter means that a function or serde failed, and the record went to the dead-letter topic.
	DropDeadLetter DropReason = "dead-letter"
	// DropNullKey means that the operator needs a key, and the record has none.
	DropNullKey DropReason = "null-key"
	// DropNullValue means that the operator needs a value, and the record has none.
	DropNullValue DropReason = "null-value"
	// DropDuplicate means that a record with the same key passed recently.
	DropDuplicate DropReason = "duplicate"
	// DropRebuilt means that a rebuild has already read a redriven record for the operator.
	DropRebuilt DropReason = "rebuilt"
	// DropUnmatched means that an inner join found no table row or stream partner for the record, even after any wait.
	DropUnmatched DropReason = "unmatched"
	// DropProvisional means that a provisional result reached a stateful operator. See [HeaderProvisional].
	DropProvisional DropReason = "provisional"
	// DropPartial means that the result would be incomplete, because its window began before a deploy added the
	// operator, or before the oldest input that a reset could read.
	DropPartial DropReason = "partial-window"
)

const (
	// LongStreak is the number of consecutive dropped records at which an operator reports a problem.
	LongStreak = 1000
	// StreakPause is the time between the attempts of an operator that has paused after a streak of failures.
	StreakPause = 10 * time.Second
)

// Streak is a run of consecutive records that an operator has dropped after errors, in one task or one partition of a
// sink.
type Streak struct {
	Operator string
	// Length is the number of records. It returns to 0 when a record succeeds.
	Length int
	// Example is the text of one of the errors. It is set once the streak is long.
	Example string
}

// Extend adds a record. After each LongStreak records it returns an error to report, and otherwise nil.
func (s *Streak) Extend(cause error) error {
	s.Length++
	if s.Length%LongStreak != 0 {
		return nil
	}
	s.Example = cause.Error()
	return fmt.Errorf("%d records in a row have failed and were dropped, so the cause is probably not in the records: "+
		"fix it, and use topology.Temporary or PauseAfter to keep such records: %w", s.Length, cause)
}

// ErrPaused is wrapped by the errors of [PausedError].
var ErrPaused = errors.New("paused")

// PausedError reports that an operator has paused instead of dropping another record, because too many failed in a row.
func PausedError(length int, err error) error {
	return fmt.Errorf("%w after %d records in a row have failed: fix the cause, or restart the process to drop further records: %w", ErrPaused, length, err)
}
