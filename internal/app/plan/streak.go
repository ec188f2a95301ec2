package plan

import (
	"errors"
	"fmt"
	"time"
)

// ErrTemporary is documented at topology.ErrTemporary.
var ErrTemporary = errors.New("temporary failure")

const (
	// LongStreak is the number of consecutive dropped records at which an operator reports a problem.
	LongStreak = 1000
	// StreakPause is the time between the attempts of an operator that has paused after a streak of failures.
	StreakPause = 10 * time.Second
)

// StreakContext is a [Context] that keeps counts for operators while it replaces their [Processor].
type StreakContext interface {
	// Streak returns the number of consecutive records that an operator has dropped after errors. The operator updates it.
	Streak(operator string) *int
}

// StreakError reports that an operator has dropped length consecutive records. last is the error of the last one.
func StreakError(length int, last error) error {
	return fmt.Errorf("%d records in a row have failed and were dropped, so the cause is probably not in the records: "+
		"fix it, and use topology.Temporary or PauseAfter to keep such records: %w", length, last)
}

// PausedError reports that an operator keeps a record because so many have failed before it.
func PausedError(length int, err error) error {
	return fmt.Errorf("paused after %d records in a row have failed: fix the cause, or restart the process to drop further records: %w", length, err)
}
