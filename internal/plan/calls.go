package plan

import (
	"context"
	"sync/atomic"
	"time"
)

// Call is one attempt to do some work outside the task's goroutine.
type Call struct {
	Work
	// Operator is the name of the operator.
	Operator string
	// Delay is the pause before Run starts. Timeout is how long Run may take before its context is canceled.
	Delay, Timeout time.Duration
	// Slot is nil unless the call shares a limit with other tasks. Timeout starts when the call has its slot.
	Slot *CallSlot
}

// CallLimit says how many calls may run at once in a process, and how often they may start. Calls with equal limits share the slots.
type CallLimit struct {
	// Type distinguishes the limits within an operator.
	Operator, Type string
	// Calls limits the calls in flight. Interval is the least time between two starts. Either is 0 if there is no such limit.
	Calls    int
	Interval time.Duration
}

// CallSlot is one call's request for a slot. The goroutine that runs the call reports the wait here, and the task reads it.
type CallSlot struct {
	Limit   CallLimit
	granted atomic.Bool
	waited  atomic.Int64
}

// Grant notes that the call has its slot, and how long it had to wait.
func (s *CallSlot) Grant(waited time.Duration) {
	s.waited.Store(int64(waited))
	s.granted.Store(true)
}

// IsWaiting reports whether the call still needs its slot. s may be nil.
func (s *CallSlot) IsWaiting() bool { return s != nil && !s.granted.Load() }

// Waited returns how long the call had to wait, once the wait is over.
func (s *CallSlot) Waited() time.Duration { return time.Duration(s.waited.Load()) }

// Work is what a [Call] does.
type Work interface {
	// Run may block, and may run on any goroutine. It must not touch the task.
	Run(context.Context) error
	// Finish receives Run's result on the task's goroutine. Like a [Processor] method, it may use the task, and an
	// error stops the task.
	Finish(error) error
}

// LastingWork is [Work] that keeps running when its task rewinds to the last commit. Otherwise a task that fails every
// ten seconds would keep every longer call on the same worker from finishing.
//
// The call's cause must already be committed, so that the new Processor starts the same call again.
type LastingWork interface {
	Work
	// ID identifies the call within its task.
	ID() string
	// Inherit replaces Run if a previous Processor started a call with the same ID. It receives that call's work after
	// its Run has returned.
	Inherit(earlier LastingWork)
}
