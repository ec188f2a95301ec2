// Package pause calculates the pause between attempts, and waits for a time unless a context ends first. The calculation is
// pure, so pure packages may use everything here except [For] and [Every].
package pause

import (
	"cmp"
	"context"
	"time"
)

// For waits for d, or until ctx ends. It reports whether the time has passed.
func For(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Every runs a loop's body at once, and again after each pause of d. The loop ends when ctx does, but runs at least once.
func Every(ctx context.Context, d time.Duration) func(yield func() bool) {
	return func(yield func() bool) {
		for yield() && For(ctx, d) {
		}
	}
}

// Earlier returns the earlier of two times.
func Earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// Since returns when a condition began to hold, or the zero time if it doesn't hold now. previous is the result of the last call.
func Since(previous time.Time, holds bool, now time.Time) time.Time {
	if !holds {
		return time.Time{}
	}
	return cmp.Or(previous, now)
}
