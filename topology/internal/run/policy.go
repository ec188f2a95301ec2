package run

import (
	"cmp"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
)

// maxBackoff is the longest pause between attempts, unless an error requests a longer one.
const maxBackoff = time.Minute

// temporaryBackoff is the first pause after a temporary error if the policy has none.
const temporaryBackoff = 100 * time.Millisecond

// RetryPause returns how long to wait before retrying a record that has failed the given number of times. It returns
// false if no attempts are left. Temporary errors are retried indefinitely.
func RetryPause(p plan.Policy, failed int, err error) (time.Duration, bool) {
	if failed >= p.Attempts && !errors.Is(err, plan.ErrTemporary) {
		return 0, false
	}
	return pause.Backoff{First: cmp.Or(p.Backoff, temporaryBackoff), Longest: maxBackoff}.Retry(failed, err, 0), true
}
