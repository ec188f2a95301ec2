package deferred

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/backlog"
	"github.com/leatlog/leat/topology/internal/run/timers"
)

// backlogPerCall is how many records may wait for each concurrent call. Records with the same key are handled one at
// a time, so the operator has to read ahead to find enough different keys.
const backlogPerCall = 16

// Calls has the settings of an operator whose function runs outside of the task.
type Calls[K, V any] struct {
	run.Input[K, V]
	// Concurrency limits the number of calls in flight per task. If Shared is set, the limit also applies across all
	// tasks in the process.
	Concurrency int
	Shared      bool
	// Interval is the least time between the starts of two calls in the process, or 0.
	Interval time.Duration
	Timeout  time.Duration
}

// Async describes an operator that makes one call for each record.
type Async[K, V, R any] struct {
	Calls[K, V]
	F func(context.Context, *run.Record[K, V]) (R, error)
}

// caller runs an [Async] or [Batched] operator in one task. It keeps each record in its backlog until the result is
// emitted. A commit therefore contains either the record or its result, and never has to wait for a call.
type caller[K, V, R any] struct {
	*backlog.Backlog[K, V]
	spec Calls[K, V]
	ctx  plan.CallContext
	next *run.Outlet[K, R]
	// startNext starts a call for the first ready records, unless it prefers to wait for more. moreMayFollow is set while
	// the task is processing input.
	startNext func(moreMayFollow bool) (started bool, err error)
	// perCall is how many records may wait for each concurrent call.
	perCall int
	// ready holds the records that are first in line for their key and whose call hasn't started.
	ready   timers.MinHeap[*backlog.Waiter]
	running int
	blocks  bool
	out     run.Record[K, R]
}

// Compile creates the operator.
func (spec Async[K, V, R]) Compile(i *run.Instance, n *graph.Node) any {
	c := newCaller[K, V, R](spec.Calls, i, n)
	c.perCall = backlogPerCall
	c.startNext = func(bool) (bool, error) {
		a := &asyncCall[K, V, R]{caller: c, f: spec.F, waiter: c.ready.Pop()}
		if err := c.Read(a.waiter, &a.record); err != nil {
			return false, err
		}
		a.start(0)
		return true, nil
	}
	i.Register(c)
	return run.Sink[K, V](c.process)
}

func newCaller[K, V, R any](spec Calls[K, V], i *run.Instance, n *graph.Node) *caller[K, V, R] {
	final := spec.Input
	final.Policy.Attempts = 0 // the operator does its own retries, without restarting the task
	return &caller[K, V, R]{Backlog: backlog.New(i, n, final), spec: spec, ctx: i.Ctx.(plan.CallContext), next: run.Next[K, R](i, n)}
}

func (c *caller[K, V, R]) Open() error {
	if err := c.Backlog.Open(); err != nil {
		return err
	}
	for e := c.All.Front(); e != nil; e = e.Next() {
		if w := e.Value.(*backlog.Waiter); c.IsFirst(w) {
			c.ready.Push(w)
		}
	}
	return c.dispatch(false)
}

func (c *caller[K, V, R]) Punctuate() error { return nil }

func (c *caller[K, V, R]) Flush() error {
	for e := c.All.Front(); e != nil; e = e.Next() { // report every record, because the first one isn't always the oldest
		c.ctx.Calling(e.Value.(*backlog.Waiter).WallTime)
	}
	return c.Backlog.Flush()
}

func (c *caller[K, V, R]) process(r *run.Record[K, V]) error {
	w, err := c.Add(r)
	if err != nil {
		return c.In.Settle(err, r)
	}
	if c.IsFirst(w) {
		c.ready.Push(w)
	}
	return c.dispatch(true)
}

// dispatch starts calls up to the concurrency limit, and blocks the input while the backlog is full.
func (c *caller[K, V, R]) dispatch(moreMayFollow bool) error {
	for len(c.ready) > 0 && c.running < c.spec.Concurrency {
		started, err := c.startNext(moreMayFollow)
		if err != nil {
			return err
		}
		if !started {
			break
		}
		c.running++
	}
	if full := c.All.Len()/c.perCall >= c.spec.Concurrency; full != c.blocks {
		c.blocks = full
		c.ctx.Block(full)
	}
	return nil
}

// start starts one attempt, and returns its slot, which may be nil. callsFunction is false if the work has only null
// values, so that the process's limits don't apply.
func (c *caller[K, V, R]) start(work plan.Work, delay time.Duration, callsFunction bool) *plan.CallSlot {
	call := plan.Call{Work: work, Operator: c.In.Operator, Delay: delay, Timeout: c.spec.Timeout}
	limit := plan.CallLimit{Operator: c.In.Operator, Interval: c.spec.Interval}
	if c.spec.Shared {
		limit.Calls = c.spec.Concurrency
	}
	if callsFunction && (limit.Calls > 0 || limit.Interval > 0) {
		call.Slot = &plan.CallSlot{Limit: limit}
	}
	c.ctx.Start(call)
	return call.Slot
}

// settle emits a record's result, or applies the error policy to its final error. The next record with its key then
// becomes ready.
func (c *caller[K, V, R]) settle(w *backlog.Waiter, r *run.Record[K, V], result R, err error) error {
	c.In.I.Stamp = w.Stamp
	defer func() { c.In.I.Stamp.Letter = nil }() // the next failure may be another record's
	if err == nil {
		c.In.I.CallingSince = w.WallTime
		err = c.emit(r, result)
		c.In.I.CallingSince = 0
	} else {
		c.In.I.Redrive = run.Redriven(w.Redrives) // the dead letter includes the redrive count
		err = c.In.Handle(err, r)
		c.In.I.Redrive = nil
	}
	if err != nil {
		return err
	}
	if err := c.Remove(w); err != nil {
		return err
	}
	if w.Behind != nil {
		c.ready.Push(w.Behind)
	}
	return nil
}

func (c *caller[K, V, R]) emit(r *run.Record[K, V], result R) error {
	c.out = *run.WithValue(r, result)
	if r.NullValue {
		c.out.NullValue = !run.NullCheck[R]().Possible
	}
	former := c.In.I.Resume(r.Headers)
	err := c.next.Send(&c.out)
	c.In.I.Trace = former
	return err
}

// asyncCall is the call for one record, with all its attempts. It implements plan.Work.
type asyncCall[K, V, R any] struct {
	caller   *caller[K, V, R]
	f        func(context.Context, *run.Record[K, V]) (R, error)
	waiter   *backlog.Waiter
	record   run.Record[K, V]
	result   R
	attempts int
}

func (a *asyncCall[K, V, R]) start(delay time.Duration) {
	a.attempts++
	a.caller.start(a, delay, !a.record.NullValue)
}

// Run implements plan.Work.
func (a *asyncCall[K, V, R]) Run(ctx context.Context) (err error) {
	if a.record.NullValue {
		return nil
	}
	ctx, end := a.caller.In.I.StartCall(ctx, a.caller.In.Operator, a.record.Headers)
	err = a.call(ctx)
	end(err)
	return err
}

func (a *asyncCall[K, V, R]) call(ctx context.Context) (err error) {
	defer run.RecoverTo(&err)
	a.result, err = a.f(ctx, &a.record)
	return err
}

// Finish implements plan.Work.
func (a *asyncCall[K, V, R]) Finish(err error) error {
	c := a.caller
	if pause, retry := c.spec.Policy.Pause(a.attempts, err); retry && err != nil {
		c.ctx.Warn(c.In.Operator, fmt.Errorf("the call for key %s failed and will be retried in %v: %w", run.KeyText(a.record.Key), pause, err))
		a.start(pause)
		return nil
	}
	if err := c.settle(a.waiter, &a.record, a.result, err); err != nil {
		return err
	}
	c.running--
	return c.dispatch(false)
}
