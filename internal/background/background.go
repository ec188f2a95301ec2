// Package background runs goroutines that last until their owner stops them.
package background

import (
	"context"
	"sync"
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
