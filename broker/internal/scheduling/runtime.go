// Package scheduling gives a node its time and its goroutines. The broker supplies real ones, and the simulator
// supplies virtual ones.
package scheduling

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/wake"
)

// Runtime provides time and goroutines. All fields are required and safe for concurrent use.
type Runtime struct {
	Now func() time.Time
	// AfterFunc schedules f to run after d. It never calls f synchronously. stop reports whether it prevented the call.
	AfterFunc func(d time.Duration, f func()) (stop func() bool)
	// Go runs f on a new goroutine.
	Go func(f func())
	// Wait calls start and blocks until wake is called. It returns false if the node stops before
	// that. The operation that start began may then still be in progress. Further calls to wake have no effect.
	Wait func(start func(wake func())) bool
}

// Real returns a runtime with the system's clock. It starts goroutines with start, and its waits end when stopped is done.
func Real(stopped context.Context, start func(f func())) Runtime {
	return Runtime{
		Now:       time.Now,
		AfterFunc: func(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop },
		Go:        start,
		Wait: func(begin func(wake func())) bool {
			woken := make(chan struct{}, 1)
			begin(func() {
				wake.Up(woken)
			})
			return wake.Await(stopped, woken)
		},
	}
}

// Sleep blocks for d. It returns false if the node stops before that.
func (r *Runtime) Sleep(d time.Duration) bool {
	var stop func() bool
	if r.Wait(func(wake func()) { stop = r.AfterFunc(d, wake) }) {
		return true
	}
	stop()
	return false
}

// Await calls start and waits for the result that start passes to done. It returns false if the
// node stops before that.
func Await[T any](r *Runtime, start func(done func(T))) (result T, ok bool) {
	results := make(chan T, 1) // a channel, because done may be called after the node has stopped
	if !r.Wait(func(wake func()) {
		start(func(t T) {
			results <- t
			wake()
		})
	}) {
		return result, false
	}
	return <-results, true
}

// Parallel calls f for each number from 0 to count-1, on at most limit goroutines, and waits for all calls. It returns
// false if the node stops first. Some calls may then still be running, so the caller must not read their results.
func (r *Runtime) Parallel(count, limit int, f func(i int)) bool {
	if count == 0 {
		return true
	}
	var taken, finished atomic.Int64
	return r.Wait(func(wake func()) {
		for range min(count, limit) {
			r.Go(func() {
				for i := taken.Add(1) - 1; i < int64(count); i = taken.Add(1) - 1 {
					f(int(i))
					if finished.Add(1) == int64(count) {
						wake()
					}
				}
			})
		}
	})
}
