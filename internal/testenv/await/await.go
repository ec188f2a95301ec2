// Package await lets tests wait for conditions that become true in the background.
package await

import (
	"testing"
	"time"
)

// Timeout is long, because tests run in parallel on slow machines.
const Timeout = slowdown * 60 * time.Second

// Polling slows down over time, because many conditions send requests that compete for CPU with the work being
// awaited.
const (
	shortestPause = 2 * time.Millisecond
	longestPause  = 20 * time.Millisecond
)

// True polls until condition returns true, and fails the test after [Timeout]. what describes the condition in the
// failure message.
func True(t testing.TB, what string, condition func() bool) {
	t.Helper()
	began := time.Now()
	for !condition() {
		waited := time.Since(began)
		if waited > Timeout {
			t.Fatalf("did not happen within %v: %s", Timeout, what)
		}
		time.Sleep(min(shortestPause+waited/4, longestPause))
	}
}
