// Package await waits in tests for things that happen in the background.
package await

import (
	"testing"
	"time"
)

// Timeout is long, because tests run in parallel on slow machines.
const Timeout = slowdown * 60 * time.Second

// True waits until condition returns true. After [Timeout] it fails the test, whose message names what.
func True(t testing.TB, what string, condition func() bool) {
	t.Helper()
	ticker := time.NewTicker(2 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.After(Timeout); !condition(); {
		select {
		case <-ticker.C:
		case <-deadline:
			t.Fatalf("did not happen within %v: %s", Timeout, what)
		}
	}
}
