package backup

import (
	"context"
	"sync"
	"time"

	"github.com/leatlog/leat/broker/internal/scheduling"
)

// job is work that runs on its own goroutine. It is safe for concurrent use.
type job[T any] struct {
	runtime *scheduling.Runtime
	cancel  context.CancelFunc

	mu      sync.Mutex
	done    bool
	result  T
	err     error
	waiters []func()
}

// startJob runs work until it returns. Canceling the job cancels the work's requests to the bucket.
func startJob[T any](cfg *Config, work func(Store) (T, error)) *job[T] {
	ctx, cancel := context.WithCancel(cfg.Context)
	j := &job[T]{runtime: &cfg.Runtime, cancel: cancel}
	cfg.Go(func() {
		defer cancel()
		result, err := work(cfg.store(ctx))
		j.mu.Lock()
		j.done = true
		j.result = result
		j.err = err
		waiters := j.waiters
		j.mu.Unlock()
		for _, wake := range waiters {
			wake()
		}
	})
	return j
}

// outcome returns the work's result, if it is done.
func (j *job[T]) outcome() (result T, done bool, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.result, j.done, j.err
}

// wait blocks until the work is done, but no longer than atMost.
func (j *job[T]) wait(atMost time.Duration) {
	stopTimer := func() bool { return false }
	j.runtime.Wait(func(wake func()) {
		j.mu.Lock()
		defer j.mu.Unlock()
		if j.done {
			wake()
			return
		}
		j.waiters = append(j.waiters, wake)
		stopTimer = j.runtime.AfterFunc(atMost, wake)
	})
	stopTimer()
}
