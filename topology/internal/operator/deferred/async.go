package deferred

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/backlog"
	"github.com/leatlog/leat/topology/internal/run/timers"
)

// backlogPerCall is how many records may wait for each concurrent call. Records with the same key are handled one at
// a time, so the operator has to read ahead to find enough different keys.
const backlogPerCall = 16

// Async describes an operator whose function runs outside of the task.
type Async[K, V, R any] struct {
	run.Input[K, V]
	// Concurrency limits the number of calls in flight per task. If Shared is set, the limit also applies across all
	// tasks in the process.
	Concurrency int
	Shared      bool
	Timeout     time.Duration
	F           func(context.Context, *run.Record[K, V]) (R, error)
}

// caller runs an [Async] operator in one task. It keeps each record in its backlog until the result is emitted. A
// commit therefore contains either the record or its result, and never has to wait for a call.
type caller[K, V, R any] struct {
	*backlog.Backlog[K, V]
	spec Async[K, V, R]
	ctx  plan.CallContext
	next *run.Outlet[K, R]
	// ready holds the records that are first in line for their key and whose call hasn't started.
	ready   timers.MinHeap[*backlog.Waiter]
	running int
	blocks  bool
	out     run.Record[K, R]
}

// Compile creates the operator.
func (spec Async[K, V, R]) Compile(i *run.Instance, n *graph.Node) any {
	final := spec.Input
	final.Policy.Attempts = 0 // the operator does its own retries, without restarting the task
	c := &caller[K, V, R]{Backlog: backlog.New(i, n, final), spec: spec, ctx: i.Ctx.(plan.CallContext), next: run.Next[K, R](i, n)}
	i.Register(c)
	return run.Sink[K, V](c.process)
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
	return c.dispatch()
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
	return c.dispatch()
}

// dispatch starts calls up to the concurrency limit, and blocks the input while the backlog is full.
func (c *caller[K, V, R]) dispatch() error {
	for ; len(c.ready) > 0 && c.running < c.spec.Concurrency; c.running++ {
		a := &asyncCall[K, V, R]{caller: c, waiter: c.ready.Pop()}
		if err := c.Read(a.waiter, &a.record); err != nil {
			return err
		}
		a.start(0)
	}
	if full := c.All.Len()/backlogPerCall >= c.spec.Concurrency; full != c.blocks {
		c.blocks = full
		c.ctx.Block(full)
	}
	return nil
}

// asyncCall is the call for one record, with all its attempts. It implements plan.Work.
type asyncCall[K, V, R any] struct {
	caller   *caller[K, V, R]
	waiter   *backlog.Waiter
	record   run.Record[K, V]
	result   R
	attempts int
}

func (a *asyncCall[K, V, R]) start(delay time.Duration) {
	c := a.caller
	a.attempts++
	call := plan.Call{Work: a, Operator: c.In.Operator, Delay: delay, Timeout: c.spec.Timeout}
	if c.spec.Shared {
		call.Slot = &plan.CallSlot{Limit: plan.CallLimit{Operator: c.In.Operator, Calls: c.spec.Concurrency}}
	}
	c.ctx.Start(call)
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
	a.result, err = a.caller.spec.F(ctx, &a.record)
	return err
}

// Finish implements plan.Work.
func (a *asyncCall[K, V, R]) Finish(err error) error {
	c := a.caller
	c.In.I.Stamp = a.waiter.Stamp
	defer func() { c.In.I.Stamp.Letter = nil }() // the next failure may be another record's
	switch pause, retry := c.spec.Policy.Pause(a.attempts, err); {
	case err == nil:
		c.In.I.CallingSince = a.waiter.WallTime
		err = c.emit(&a.record, a.result)
		c.In.I.CallingSince = 0
	case retry:
		c.ctx.Warn(c.In.Operator, fmt.Errorf("the call for key %s failed and will be retried in %v: %w", run.KeyText(a.record.Key), pause, err))
		a.start(pause)
		return nil
	default:
		c.In.I.Redrive = run.Redriven(a.waiter.Redrives) // the dead letter includes the redrive count
		err = c.In.Handle(err, &a.record)
		c.In.I.Redrive = nil
	}
	if err != nil {
		return err
	}
	if err := c.Remove(a.waiter); err != nil {
		return err
	}
	if w := a.waiter.Behind; w != nil {
		c.ready.Push(w)
	}
	c.running--
	return c.dispatch()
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
