// Package callslots enforces the concurrency and rate limits that all tasks in a process share.
package callslots

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
)

// Pool hands out slots in the order in which calls ask for them, so a busy task can't starve the others. The zero value
// is ready to use, and is safe for concurrent use.
type Pool struct {
	mu       sync.Mutex
	limiters map[plan.CallLimit]*limiter
}

// Run waits for a slot if the call needs one, and then runs the call. The call's timeout starts after the wait.
func (p *Pool) Run(ctx context.Context, call plan.Call) error {
	if slot := call.Slot; slot != nil {
		l := p.limiterFor(slot.Limit)
		asked := time.Now()
		if l.slots != nil {
			if err := l.slots.Acquire(ctx, 1); err != nil {
				return err
			}
			defer l.slots.Release(1)
		}
		// The turn comes second. Otherwise calls whose turns have passed could all get their slots at once.
		if err := l.awaitTurn(ctx); err != nil {
			return err
		}
		slot.Grant(time.Since(asked))
	}
	limited, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	return call.Run(limited)
}

func (p *Pool) limiterFor(limit plan.CallLimit) *limiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.limiters == nil {
		p.limiters = map[plan.CallLimit]*limiter{}
	}
	if p.limiters[limit] == nil {
		l := &limiter{interval: limit.Interval, gate: semaphore.NewWeighted(1)}
		if limit.Calls > 0 {
			l.slots = semaphore.NewWeighted(int64(limit.Calls))
		}
		p.limiters[limit] = l
	}
	return p.limiters[limit]
}

// limiter enforces one [plan.CallLimit].
type limiter struct {
	// slots is nil if the number of calls in flight isn't limited.
	slots    *semaphore.Weighted
	interval time.Duration
	// gate lets one call at a time wait for next, so that a canceled call doesn't use up a turn. It also guards next.
	gate *semaphore.Weighted
	next time.Time
}

// timerSlack is how late a call may start without delaying the following calls. Timers are often a millisecond late, which
// would otherwise make high rates unreachable.
const timerSlack = 2 * time.Millisecond

// awaitTurn waits until the rate limit allows another call to start.
func (l *limiter) awaitTurn(ctx context.Context) error {
	if l.interval == 0 {
		return nil
	}
	asked := time.Now()
	if err := l.gate.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.gate.Release(1)
	turn := pause.Later(l.next, asked)
	if !pause.For(ctx, time.Until(turn)) {
		return ctx.Err()
	}
	l.next = pause.Later(turn, time.Now().Add(-timerSlack)).Add(l.interval)
	return nil
}
