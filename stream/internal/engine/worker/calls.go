package worker

import (
	"context"

	"github.com/leatlog/leat/internal/plan"
)

// calls tracks a task's asynchronous calls. The operators enforce their own concurrency limits.
type calls struct {
	ctx    context.Context // canceled when the operators are discarded
	cancel context.CancelFunc
	// queued holds the calls to start in the task's next time slice, so a paused task starts no calls.
	queued   []plan.Call
	returned []callResult
	// successors holds the calls in flight that had to wait for an earlier call, because of a shared key or the
	// concurrency limit. They indicate a backlog, for which the worker postpones commits; see pace.go. Each commit clears
	// the set, so a call that hangs delays only one commit.
	successors map[plan.Work]bool
}

type callResult struct {
	work     plan.Work
	operator string
	err      error
}

// queueCall implements task.Config.Call.
func (t *Task) queueCall(call plan.Call) {
	if t.calls == nil {
		t.calls = &calls{successors: map[plan.Work]bool{}}
		t.calls.ctx, t.calls.cancel = context.WithCancel(context.Background())
	}
	t.calls.queued = append(t.calls.queued, call)
}

// hasCalls reports whether the next time slice has calls to begin or results to pass on.
func (t *Task) hasCalls() bool {
	return t.calls != nil && len(t.calls.queued)+len(t.calls.returned) > 0
}

// discardCalls cancels the operators' calls and discards the results. Lasting calls that are still running are kept
// for the operators that replace them.
func (t *Task) discardCalls() {
	if t.calls != nil {
		t.calls.cancel()
		t.calls = nil
	}
	for id, l := range t.lasting {
		l.heir = nil
		// Drop two kinds of lasting call: a finished one that nobody has claimed since the last rewind, which is obsolete,
		// and one still waiting for a slot, which has no progress to lose.
		if l.returned || l.slot.IsWaiting() {
			l.cancel()
			delete(t.lasting, id)
		}
	}
}

// lastingCall is a call that keeps running when its task rewinds. See [plan.LastingWork].
type lastingCall struct {
	// work is the instance that is running, and heir is the instance that will receive the result. After a rewind, heir
	// is nil until the new operators request the same call.
	work, heir plan.LastingWork
	operator   string
	slot       *plan.CallSlot
	cancel     context.CancelFunc
	returned   bool
	err        error
}

// beginLasting starts a lasting call, or adopts the call if it was started before a rewind.
func (t *Task) beginLasting(call plan.Call, work plan.LastingWork) {
	l := t.lasting[work.ID()]
	if l == nil {
		ctx, cancel := context.WithCancel(context.Background())
		l = &lastingCall{work: work, operator: call.Operator, slot: call.Slot, cancel: cancel}
		t.lasting[work.ID()] = l
		t.worker.host.Call(ctx, call, func(err error) {
			cancel()
			l.returned = true
			l.err = err
			t.passOn(l)
		})
	}
	l.heir = work
	t.passOn(l)
}

// passOn delivers a lasting call's result, once the call has returned and an operator is waiting for it.
func (t *Task) passOn(l *lastingCall) {
	if !l.returned || l.heir == nil {
		return
	}
	if l.heir != l.work {
		l.heir.Inherit(l.work)
	}
	delete(t.lasting, l.work.ID())
	t.calls.returned = append(t.calls.returned, callResult{l.heir, l.operator, l.err})
}

// cancelLasting cancels the calls that discardCalls has left running.
func (t *Task) cancelLasting() {
	for _, l := range t.lasting {
		l.cancel()
	}
	clear(t.lasting)
}

// advanceCalls passes results to the operators until the worker has to yield, and begins the queued calls.
func (t *Task) advanceCalls() (worked bool, err error) {
	c := t.calls
	if c == nil {
		return false, nil
	}
	for len(c.returned) > 0 && (!worked || !t.worker.yield.Load()) {
		result := c.returned[0]
		c.returned = c.returned[1:]
		worked = true
		if err := t.finishCall(result); err != nil {
			return true, err
		}
	}
	for _, call := range c.queued {
		if work, ok := call.Work.(plan.LastingWork); ok {
			t.beginLasting(call, work)
			continue
		}
		t.worker.host.Call(c.ctx, call, func(err error) { c.returned = append(c.returned, callResult{call.Work, call.Operator, err}) })
	}
	c.queued = nil
	return worked, nil
}

// finishCall passes a result to its operator, and notes which calls have waited for that result.
func (t *Task) finishCall(result callResult) error {
	c := t.calls
	delete(c.successors, result.work)
	before := len(c.queued)
	if err := t.Operators.Finish(result.work, result.err); err != nil {
		return err
	}
	for _, call := range c.queued[before:] {
		isRetry := call.Work == result.work
		if call.Operator == result.operator && !isRetry {
			c.successors[call.Work] = true
		}
	}
	return nil
}

// hasCallBacklog reports whether the task is working through records that wait for their calls to begin, see pace.go.
func (t *Task) hasCallBacklog() bool { return t.calls != nil && len(t.calls.successors) > 0 }
