package run

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// backlogPerCall limits the records in an asynchronous operator to a multiple of its concurrency.
// The operator reads ahead to find other keys while some are busy.
const backlogPerCall = 16

// Async describes an operator whose function runs outside of the task.
type Async[K, V, R any] struct {
	Input[K, V]
	Concurrency int
	Timeout     time.Duration
	F           func(context.Context, *Record[K, V]) (R, error)
}

// caller keeps each record in its backlog until the result is emitted. So a commit contains either
// the record or its result, and never waits for a call.
type caller[K, V, R any] struct {
	*backlog[K, V]
	spec Async[K, V, R]
	ctx  plan.CallContext
	next *outlet[K, R]
	// ready has the records that are the first of their key and have no call yet.
	ready   minHeap[*waiter]
	running int
	blocks  bool
	out     Record[K, R]
}

func (w *waiter) before(other *waiter) bool { return w.sequence < other.sequence }

// Compile creates the operator.
func (spec Async[K, V, R]) Compile(i *Instance, n *graph.Node) any {
	final := spec.Input
	final.Policy.Attempts = 0 // the operator retries by itself, without a restart of the task
	c := &caller[K, V, R]{backlog: newBacklog(i, n, final), spec: spec, ctx: i.ctx.(plan.CallContext), next: next[K, R](i, n)}
	i.stateful = append(i.stateful, c)
	return sink[K, V](c.process)
}

func (c *caller[K, V, R]) open() error {
	if err := c.backlog.open(); err != nil {
		return err
	}
	for e := c.all.Front(); e != nil; e = e.Next() {
		if w := e.Value.(*waiter); c.isFirst(w) {
			c.ready.push(w)
		}
	}
	return c.dispatch()
}

func (c *caller[K, V, R]) punctuate() error { return nil }

func (c *caller[K, V, R]) flush() error {
	if oldest := c.all.Front(); oldest != nil {
		c.ctx.Calling(oldest.Value.(*waiter).wallTime)
	}
	return c.backlog.flush()
}

func (c *caller[K, V, R]) process(r *Record[K, V]) error {
	w, err := c.add(r)
	if err != nil {
		return c.in.settle(err, r)
	}
	if c.isFirst(w) {
		c.ready.push(w)
	}
	return c.dispatch()
}

// dispatch starts as many calls as it may, and blocks the input while the backlog is full.
func (c *caller[K, V, R]) dispatch() error {
	for ; len(c.ready) > 0 && c.running < c.spec.Concurrency; c.running++ {
		a := &asyncCall[K, V, R]{caller: c, waiter: c.ready.pop()}
		if err := c.read(a.waiter, &a.record); err != nil {
			return err
		}
		a.start(0)
	}
	if full := c.all.Len()/backlogPerCall >= c.spec.Concurrency; full != c.blocks {
		c.blocks = full
		c.ctx.Block(full)
	}
	return nil
}

// asyncCall is the call for one record, with all its attempts. It implements plan.Work.
type asyncCall[K, V, R any] struct {
	caller   *caller[K, V, R]
	waiter   *waiter
	record   Record[K, V]
	result   R
	attempts int
}

func (a *asyncCall[K, V, R]) start(delay time.Duration) {
	c := a.caller
	a.attempts++
	c.ctx.Start(plan.Call{Work: a, Operator: c.in.operator, Delay: delay, Timeout: c.spec.Timeout})
}

// Run implements plan.Work.
func (a *asyncCall[K, V, R]) Run(ctx context.Context) (err error) {
	defer recoverTo(&err)
	if !a.record.nullValue {
		a.result, err = a.caller.spec.F(ctx, &a.record)
	}
	return err
}

// Finish implements plan.Work.
func (a *asyncCall[K, V, R]) Finish(err error) error {
	c := a.caller
	switch pause, again := c.spec.Policy.pause(a.attempts); {
	case err == nil:
		err = c.emit(&a.record, a.result)
	case again:
		c.ctx.Warn(c.in.operator, fmt.Errorf("the call for key %s failed and is repeated in %v: %w", keyText(a.record.Key), pause, err))
		a.start(pause)
		return nil
	default:
		err = c.in.handle(err, &a.record)
	}
	if err != nil {
		return err
	}
	if err := c.remove(a.waiter); err != nil {
		return err
	}
	if w := a.waiter.behind; w != nil {
		c.ready.push(w)
	}
	c.running--
	return c.dispatch()
}

func (c *caller[K, V, R]) emit(r *Record[K, V], result R) error {
	c.out = *WithValue(r, result)
	if r.nullValue {
		c.out.nullValue = !nullCheck[R]().possible()
	}
	return c.next.send(&c.out)
}
