package stream

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
)

// asyncCalls runs the calls of the operators of a task, each on its own goroutine. The operators limit their number.
type asyncCalls struct {
	worker *worker
	ctx    context.Context
	cancel context.CancelFunc
	// queued has the calls that begin with the next turn of the task. So a paused task begins none.
	queued []plan.Call

	mu       sync.Mutex
	returned []callResult
}

type callResult struct {
	work plan.Work
	err  error
}

// queueCall implements task.Config.Call.
func (r *running) queueCall(call plan.Call) {
	if r.calls == nil {
		r.calls = &asyncCalls{worker: r.worker}
		r.calls.ctx, r.calls.cancel = context.WithCancel(context.Background())
	}
	r.calls.queued = append(r.calls.queued, call)
	r.worker.wakeUp()
}

// discardCalls cancels the calls of the task. The operators do not get their results.
func (r *running) discardCalls() {
	if r.calls != nil {
		r.calls.cancel()
		r.calls = nil
	}
}

// advanceCalls passes results to the task until a commit is due, and begins the queued calls.
func (r *running) advanceCalls() (worked bool, err error) {
	c := r.calls
	if c == nil {
		return false, nil
	}
	for !worked || !r.worker.yield.Load() {
		result, ok := c.take()
		if !ok {
			break
		}
		worked = true
		if err := r.task.Finish(result.work, result.err); err != nil {
			return true, err
		}
	}
	for _, call := range c.queued {
		go c.run(call)
	}
	c.queued = nil
	return worked, nil
}

// take removes the oldest result.
func (c *asyncCalls) take() (result callResult, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.returned) == 0 {
		return result, false
	}
	result, c.returned = c.returned[0], c.returned[1:]
	return result, true
}

func (c *asyncCalls) run(call plan.Call) {
	// The pause varies, so that calls that failed together are not repeated together.
	if call.Delay > 0 && !pauseFor(c.ctx, call.Delay+rand.N(call.Delay)/4) {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, call.Timeout)
	defer cancel()
	stuck := time.AfterFunc(max(call.Timeout, call.Timeout+stuckAfter), func() { // the sum can overflow
		if c.ctx.Err() == nil {
			c.worker.app.warn(call.Operator, fmt.Errorf("a call ignores its timeout of %v and blocks its key: return when the context ends", call.Timeout))
		}
	})
	defer stuck.Stop()
	err := call.Run(ctx)
	c.mu.Lock()
	c.returned = append(c.returned, callResult{call.Work, err})
	c.mu.Unlock()
	c.worker.wakeUp()
}
