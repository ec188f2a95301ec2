package node

import "time"

// Runtime provides time and goroutines. All fields are required and safe for concurrent use.
type Runtime struct {
	Now func() time.Time
	// AfterFunc schedules f to run after d. It never calls f synchronously. stop reports whether it prevented the call.
	AfterFunc func(d time.Duration, f func()) (stop func() bool)
	// Go runs f on a new goroutine.
	Go func(f func())
	// Wait calls start and blocks until wake is called. It returns false if the node stops before
	// that. The operation that start began may then still be in progress.
	Wait func(start func(wake func())) bool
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

// await calls start and waits for the result that start passes to done. It returns false if the
// node stops before that.
func await[T any](r *Runtime, start func(done func(T))) (result T, ok bool) {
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
