package worker

import (
	"context"

	"github.com/leatlog/leat/internal/app/plan"
)

// calls are the calls of the asynchronous operators of a task. The operators limit their number.
type calls struct {
	ctx    context.Context // ends when the operators are discarded
	cancel context.CancelFunc
	// queued has the calls that begin with the next turn of the task. So a paused task begins none.
	queued   []plan.Call
	returned []callResult
}

type callResult struct {
	work plan.Work
	err  error
}

// queueCall implements task.Config.Call.
func (t *Task) queueCall(call plan.Call) {
	if t.calls == nil {
		t.calls = &calls{}
		t.calls.ctx, t.calls.cancel = context.WithCancel(context.Background())
	}
	t.calls.queued = append(t.calls.queued, call)
}

// hasCalls reports whether the next turn has calls to begin or results to pass on.
func (t *Task) hasCalls() bool {
	return t.calls != nil && len(t.calls.queued)+len(t.calls.returned) > 0
}

// discardCalls cancels the calls of the task. The operators do not get their results.
func (t *Task) discardCalls() {
	if t.calls != nil {
		t.calls.cancel()
		t.calls = nil
	}
}

// advanceCalls passes results to the operators until the worker has to yield, and begins the queued calls.
func (t *Task) advanceCalls() (worked bool, err error) {
	c := t.calls
	if c == nil {
		return false, nil
	}
	for len(c.returned) > 0 && (!worked || !t.worker.yield.Load()) {
		result := c.returned[0]
		c.returned, worked = c.returned[1:], true
		if err := t.Operators.Finish(result.work, result.err); err != nil {
			return true, err
		}
	}
	for _, call := range c.queued {
		t.worker.host.Call(c.ctx, call, func(err error) { c.returned = append(c.returned, callResult{call.Work, err}) })
	}
	c.queued = nil
	return worked, nil
}
