// Package background runs goroutines that last until their owner stops them.
package background

import (
	"context"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/wake"
)

// Go calls each function on a goroutine of its own. stop cancels their context, which also ends with ctx, and waits for them
// to return. You may call stop repeatedly, but not from one of the functions.
func Go(ctx context.Context, functions ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, f := range functions {
		running.Go(func() { f(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// Await calls work, but returns ctx.Err() if ctx is done first. In that case, work keeps running in the background.
func Await(ctx context.Context, work func()) error {
	done := make(chan struct{})
	go func() {
		defer close(done)
		work()
	}()
	if !wake.Await(ctx, done) {
		return ctx.Err()
	}
	return nil
}

// Every calls step at each tick of the interval, on a goroutine of its own. The first call comes after one interval. stop works
// as for [Go].
func Every(interval time.Duration, step func(now time.Time)) (stop func()) {
	return Go(context.Background(), func(ctx context.Context) {
		for ticks := time.Tick(interval); ; {
			select {
			case now := <-ticks:
				step(now)
			case <-ctx.Done():
				return
			}
		}
	})
}
