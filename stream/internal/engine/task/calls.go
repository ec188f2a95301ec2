package task

import (
	"math"

	"github.com/leatlog/leat/internal/plan"
)

// calls tracks the calls that are in flight, so that health can report a call that hangs or keeps failing.
// The task's owner runs the calls, see Config.Call.
type calls struct {
	pending map[plan.Work]pendingCall
	// started counts the calls so far, without retries.
	started int64
	// finished is set while an operator handles a call's result. If the operator starts the same work again during that
	// time, the new call is a retry.
	finished pendingCall
}

// pendingCall is the current attempt of a call.
type pendingCall struct {
	plan.Call
	number int64 // orders calls by their first attempts
	err    error // why the previous attempt failed, or nil
}

func (c *calls) start(call plan.Call) {
	attempt := c.finished
	isRetry := attempt.Work == call.Work
	if !isRetry {
		c.started++
		attempt = pendingCall{number: c.started}
	}
	attempt.Call = call
	if c.pending == nil {
		c.pending = map[plan.Work]pendingCall{}
	}
	c.pending[call.Work] = attempt
}

func (c *calls) finish(work plan.Work, err error) {
	c.finished = c.pending[work]
	c.finished.err = err
	delete(c.pending, work)
}

// Replaying implements plan.Context.
func (c taskContext) Replaying() bool { return c.t.cfg.Replay }

// Testing implements plan.Context.
func (c taskContext) Testing() bool { return c.t.cfg.Testing }

// Agents returns the statistics of each [plan.Agent] in the task.
func (t *Task) Agents() (all []plan.AgentFigures) {
	if t.processor != nil {
		t.processor.Agents(func(f plan.AgentFigures) { all = append(all, f) })
	}
	return all
}

// Calling implements plan.Context.
func (c taskContext) Calling(since int64) {
	if c.t.calling == 0 || since < c.t.calling {
		c.t.calling = since
	}
}

// Start implements plan.Context.
func (c taskContext) Start(call plan.Call) {
	c.t.calls.start(call)
	c.t.cfg.Call(call)
}

// PendingCalls returns the number of calls whose results the operators have not received yet.
func (t *Task) PendingCalls() int { return len(t.calls.pending) }

// Block implements plan.Context.
func (c taskContext) Block(blocked bool) {
	if blocked {
		c.t.blocked++
	} else {
		c.t.blocked--
	}
}

// WakeAt implements plan.Context.
func (c taskContext) WakeAt(wall int64) { c.t.wake = min(c.t.wake, wall) }

// WakesAt returns the wall time, in milliseconds, at which an operator needs the next Punctuate. It returns false if the
// regular punctuation, once a second, is enough.
func (t *Task) WakesAt() (int64, bool) { return t.wake, t.wake != math.MaxInt64 }

// punctuate runs the operators' timers. It clears the wake-up time, so an operator that still needs one calls WakeAt again.
func (t *Task) punctuate() error {
	t.wake = math.MaxInt64
	t.punctuated = true
	return t.processor.Punctuate()
}

// Finish passes a call's result to the operator that started the call. Handle its errors like errors from [Task.Process].
func (t *Task) Finish(work plan.Work, result error) (err error) {
	defer t.recoverTo(&err)
	t.calls.finish(work, result)
	defer func() { t.calls.finished = pendingCall{} }()
	return t.wrap(work.Finish(result))
}
