// Package callslots enforces the concurrency limits that all tasks in a process share.
package callslots

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/engine/plan"
)

// Pool hands out slots in the order in which calls ask for them, so a busy task can't starve the others. The zero value
// is ready to use, and is safe for concurrent use.
type Pool struct {
	mu    sync.Mutex
	slots map[plan.CallLimit]*semaphore.Weighted
}

// Run waits for a slot if the call needs one, and then runs the call. The call's timeout starts after the wait.
func (p *Pool) Run(ctx context.Context, call plan.Call) error {
	if slot := call.Slot; slot != nil {
		slots := p.slotsFor(slot.Limit)
		asked := time.Now()
		if err := slots.Acquire(ctx, 1); err != nil {
			return err
		}
		slot.Grant(time.Since(asked))
		defer slots.Release(1)
	}
	limited, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	return call.Run(limited)
}

func (p *Pool) slotsFor(limit plan.CallLimit) *semaphore.Weighted {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.slots == nil {
		p.slots = map[plan.CallLimit]*semaphore.Weighted{}
	}
	if p.slots[limit] == nil {
		p.slots[limit] = semaphore.NewWeighted(int64(limit.Calls))
	}
	return p.slots[limit]
}
