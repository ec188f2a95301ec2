// Package await waits in tests for things that happen in the background.
package await

import (
	"testing"
	"time"
)

// Timeout is long, because tests run in parallel on slow machines.
const Timeout = slowdown * 60 * time.Second

// The pause between two checks grows. Many conditions send requests, which take processor time from the work that they wait for.
const (
	shortestPause = 2 * time.Millisecond
	longestPause  = 20 * time.Millisecond
)

// True waits until condition returns true. After [Timeout] it fails the test, whose message names what.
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
