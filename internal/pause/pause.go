// Package pause waits for a time unless a context ends first.
package pause

import (
	"context"
	"time"
)

// For waits for d, or until ctx ends. It reports whether the time has passed.
func For(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
