package client

import (
	"context"
	"slices"
	"time"
)

const (
	// timeoutFactor is the ratio between the next attempt's timeout and the duration of earlier attempts.
	timeoutFactor = 2
	// LongestAdaptiveTimeout caps an [AdaptiveTimeout], so that a dead connection is noticed eventually, however slow the
	// cluster was before.
	LongestAdaptiveTimeout = 2 * time.Minute
)

// AdaptiveTimeout limits the attempts of a repeated operation, and grows when the cluster is slow.
//
// No fixed timeout works. A long one delays the recovery from a dead connection. With 5 s, an operation that needs 6 s on
// an overloaded cluster never succeeds. So an attempt may take twice as long as the longer of these:
//
//   - The previous attempt. After a timeout at 5 s, the next attempts get 10 s, then 20 s.
//   - The second slowest recent success, so that a few fast attempts don't make the next slow one fail. The slowest is
//     ignored, because one slow success may just have waited for the end of an outage.
//
// The zero value is ready for use. An AdaptiveTimeout is not safe for concurrent use.
type AdaptiveTimeout struct {
	previous  time.Duration
	successes [32]time.Duration // a ring buffer
	next      int               // index into successes
}

// Allowance returns how long the next attempt may take, judging only by earlier attempts.
func (t *AdaptiveTimeout) Allowance() time.Duration {
	sorted := t.successes
	slices.Sort(sorted[:])
	secondSlowest := sorted[len(sorted)-2]
	return min(timeoutFactor*max(t.previous, secondSlowest), LongestAdaptiveTimeout)
}

// Try makes one attempt, with a timeout of Allowance or atLeast, whichever is longer.
func (t *AdaptiveTimeout) Try(ctx context.Context, atLeast time.Duration, attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, max(atLeast, t.Allowance()))
	defer cancel()
	began := time.Now()
	err := attempt(ctx)
	t.previous = time.Since(began)
	if err == nil {
		t.successes[t.next] = t.previous
		t.next = (t.next + 1) % len(t.successes)
	}
	return err
}
