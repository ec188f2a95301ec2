package task

import (
	"math"

	"github.com/leatlog/leat/internal/engine/plan"
)

var _ plan.AgentContext = taskContext{}

// calls has the calls that have started and not finished.
type calls struct {
	pending map[plan.Work]pendingCall
	started int64
	// finished is the call whose result the operator is getting. If it starts the same work again, that is a further attempt.
	finished pendingCall
}

type pendingCall struct {
	plan.Call
	number int64 // the same for all attempts
	err    error // of the attempt before this one
}

func (c *calls) start(call plan.Call) {
	p := c.finished
	if p.Work != call.Work {
		c.started++
		p = pendingCall{number: c.started}
	}
	if p.Call = call; c.pending == nil {
		c.pending = map[plan.Work]pendingCall{}
	}
	c.pending[call.Work] = p
}

func (c *calls) finish(work plan.Work, err error) {
	c.finished = c.pending[work]
	c.finished.err = err
	delete(c.pending, work)
}

// Replaying implements plan.AgentContext.
func (c taskContext) Replaying() bool { return c.t.cfg.Replay }

// Agents returns the figures of each [plan.Agent] of the task.
func (t *Task) Agents() (all []plan.AgentFigures) {
	if p, ok := t.processor.(interface{ Agents(func(plan.AgentFigures)) }); ok {
		p.Agents(func(f plan.AgentFigures) { all = append(all, f) })
	}
	return all
}

// Calling implements plan.CallContext.
func (c taskContext) Calling(since int64) {
	if c.t.calling == 0 || since < c.t.calling {
		c.t.calling = since
	}
}

// Start implements plan.CallContext.
func (c taskContext) Start(call plan.Call) {
	c.t.calls.start(call)
	c.t.cfg.Call(call)
}

// PendingCalls returns the number of calls whose results the operators have not received yet.
func (t *Task) PendingCalls() int { return len(t.calls.pending) }

// Block implements plan.CallContext.
func (c taskContext) Block(blocked bool) {
	if blocked {
		c.t.blocked++
	} else {
		c.t.blocked--
	}
}

// WakeAt implements plan.CallContext.
func (c taskContext) WakeAt(wall int64) { c.t.wake = min(c.t.wake, wall) }

// WakesAt returns the wall time in milliseconds at which an operator needs the next call of Punctuate. It returns false if
// once a second is enough.
func (t *Task) WakesAt() (int64, bool) { return t.wake, t.wake != math.MaxInt64 }

// punctuate punctuates the operators, which then say when they need that again.
func (t *Task) punctuate() error {
	t.wake, t.punctuated = math.MaxInt64, true
	return t.processor.Punctuate()
}

// Finish passes the result of a call to its operator. An error is like one of Process.
func (t *Task) Finish(work plan.Work, result error) (err error) {
	defer t.recoverTo(&err)
	t.calls.finish(work, result)
	defer func() { t.calls.finished = pendingCall{} }()
	if err := work.Finish(result); err != nil {
		return t.wrap(err)
	}
	return nil
}
