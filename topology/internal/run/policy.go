package run

import (
	"cmp"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
)

// Policy defines what happens to a record that an operator cannot process.
type Policy struct {
	// Skip drops the record. Otherwise the task fails.
	Skip bool
	// DeadLetter is the topic for dropped records, or "".
	DeadLetter string
	// Attempts is the number of times a record is tried before the rest of the policy applies. Backoff is the initial
	// pause between attempts.
	Attempts int
	Backoff  time.Duration
	// PauseAfter is the number of consecutive records that are dropped before the task pauses, or 0.
	PauseAfter int
}

// maxBackoff is the longest pause between attempts, unless an error requests a longer one.
const maxBackoff = time.Minute

// temporaryBackoff is the first pause after a temporary error if the policy has none.
const temporaryBackoff = 100 * time.Millisecond

// Pause returns how long to wait before retrying a record that has failed the given number of times. It returns false
// if no attempts are left. Temporary errors are retried indefinitely.
func (p Policy) Pause(failed int, err error) (time.Duration, bool) {
	if failed >= p.Attempts && !errors.Is(err, plan.ErrTemporary) {
		return 0, false
	}
	return pause.Backoff{First: cmp.Or(p.Backoff, temporaryBackoff), Longest: maxBackoff}.Retry(failed, err, 0), true
}
