package plan

import (
	"errors"
	"fmt"
	"time"
)

// ErrTemporary is documented at topology.ErrTemporary.
var ErrTemporary = errors.New("temporary failure")

// ErrPaused is wrapped by the errors of [PausedError].
var ErrPaused = errors.New("paused")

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

// PausedError reports that an operator keeps a record because so many have failed before it.
func PausedError(length int, err error) error {
	return fmt.Errorf("%w after %d records in a row have failed: fix the cause, or restart the process to drop further records: %w", ErrPaused, length, err)
}
