// Package coalesce lets many goroutines share their requests to a cluster.
package coalesce

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/wake"
)

// ErrClosed is returned by [Requests.Fresh] after [Requests.Close].
var ErrClosed = errors.New("it has been closed")

// Requests sends one request at a time, however many goroutines want its result. It is safe for concurrent use.
//
// Package singleflight would let a caller join a request that is already under way. Its result can lack a write that the caller
// knows about, so here the caller waits for the next one.
type Requests[T any] struct {
	request func(context.Context) (T, error)
	gap     time.Duration
	ctx     context.Context
	stop    context.CancelFunc
	done    sync.WaitGroup

	mu      sync.Mutex
	next    *result[T] // for the request that hasn't started yet, or nil
	running bool
}

type result[T any] struct {
	value T
	err   error
	known chan struct{}
}

// New returns a Requests that calls request, pausing for at least gap between calls. Only Close cancels the context
// passed to request. A single caller must not cancel it, because others are waiting for the result and share the
// connection.
func New[T any](gap time.Duration, request func(context.Context) (T, error)) *Requests[T] {
	r := &Requests[T]{request: request, gap: gap}
	r.ctx, r.stop = context.WithCancel(context.Background())
	return r
}

// Fresh returns the result of a request that began after the call.
func (r *Requests[T]) Fresh(ctx context.Context) (value T, err error) {
	r.mu.Lock()
	if r.ctx.Err() != nil {
		r.mu.Unlock()
		return value, ErrClosed
	}
	if r.next == nil {
		r.next = &result[T]{known: make(chan struct{})}
	}
	if !r.running {
		r.running = true
		r.done.Go(r.run)
	}
	next := r.next
	r.mu.Unlock()
	if !wake.Await(ctx, next.known) {
		return value, ctx.Err()
	}
	return next.value, next.err
}

// run sends requests as long as someone wants one.
func (r *Requests[T]) run() {
	for {
		r.mu.Lock()
		next := r.next
		r.next = nil
		r.running = next != nil
		r.mu.Unlock()
		if next == nil {
			return
		}
		next.value, next.err = r.request(r.ctx)
		if r.ctx.Err() != nil {
			next.err = ErrClosed
		}
		close(next.known)
		pause.For(r.ctx, r.gap)
	}
}

// Closed reports whether Close was called.
func (r *Requests[T]) Closed() bool { return r.ctx.Err() != nil }

// Close interrupts the present request and waits until it has returned.
func (r *Requests[T]) Close() {
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	r.done.Wait()
}
