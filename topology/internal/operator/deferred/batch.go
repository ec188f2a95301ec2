package deferred

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/backlog"
)

// Result has the fields of topology.CallResult, to which it converts.
type Result[R any] struct {
	Value R
	Err   error
}

// Batched describes an [Async] operator whose function takes up to Size records.
type Batched[K, V, R any] struct {
	Calls[K, V]
	Size int
	F    func(context.Context, []*run.Record[K, V]) ([]Result[R], error)
}

// batcher runs a [Batched] operator in one task.
//
// It has no timer. A full batch starts at once. The remaining records start at the next punctuation, which follows as soon as
// the task has processed the input at hand. So batches are small while the input trickles, and fill up under load.
type batcher[K, V, R any] struct {
	*caller[K, V, R]
	size int
	f    func(context.Context, []*run.Record[K, V]) ([]Result[R], error)
	// partial is the slot of the latest batch that wasn't full, or nil. While that batch waits, no other partial batch starts.
	// Otherwise a trickle of records would spend a rate limit on batches of one.
	partial *plan.CallSlot
}

// Compile creates the operator.
func (spec Batched[K, V, R]) Compile(i *run.Instance, n *graph.Node) any {
	b := &batcher[K, V, R]{caller: newCaller[K, V, R](spec.Calls, i, n), size: spec.Size, f: spec.F}
	b.perCall = max(backlogPerCall, 2*spec.Size)
	b.startNext = b.startBatch
	i.Register(b)
	return run.Sink[K, V](b.process)
}

// Punctuate implements [run.Stateful].
func (b *batcher[K, V, R]) Punctuate() error { return b.dispatch(false) }

// startBatch implements caller.startNext.
func (b *batcher[K, V, R]) startBatch(moreMayFollow bool) (started bool, err error) {
	isPartial := len(b.ready) < b.size
	switch {
	case isPartial && b.partial.IsWaiting():
		return false, nil // the operator dispatches again when that batch returns
	case isPartial && moreMayFollow:
		b.ctx.WakeAt(b.ctx.WallTime())
		return false, nil
	}
	call := &batchCall[K, V, R]{batcher: b, members: make([]member[K, V, R], min(b.size, len(b.ready)))}
	for j := range call.members {
		m := &call.members[j]
		m.waiter = b.ready.Pop()
		if err := b.Read(m.waiter, &m.record); err != nil {
			return false, err
		}
	}
	slot := call.start(0)
	if isPartial {
		b.partial = slot
	}
	return true, nil
}

// batchCall is the call for a batch, with all its attempts. It implements plan.Work.
type batchCall[K, V, R any] struct {
	batcher *batcher[K, V, R]
	// members holds the records that are still unsettled.
	members  []member[K, V, R]
	attempts int
	// answered is set if the current attempt has given each member its own result.
	answered bool
}

// member is a record in a batch.
type member[K, V, R any] struct {
	waiter *backlog.Waiter
	record run.Record[K, V]
	result Result[R]
}

// records returns the arguments for the function, which doesn't see null values.
func (c *batchCall[K, V, R]) records() (records []*run.Record[K, V]) {
	for j := range c.members {
		if r := &c.members[j].record; !r.NullValue {
			records = append(records, r)
		}
	}
	return records
}

func (c *batchCall[K, V, R]) start(delay time.Duration) *plan.CallSlot {
	c.attempts++
	c.answered = false
	return c.batcher.start(c, delay, len(c.records()) > 0)
}

// Run implements plan.Work. If only some records fail, it returns the first one's error, which the app's health then shows.
func (c *batchCall[K, V, R]) Run(ctx context.Context) error {
	records := c.records()
	if len(records) == 0 {
		return nil
	}
	in := c.batcher.In
	ctx, end := in.I.StartCall(ctx, in.Operator, records[0].Headers) // a span can have only one parent
	err := c.call(ctx, records)
	end(err)
	return err
}

func (c *batchCall[K, V, R]) call(ctx context.Context, records []*run.Record[K, V]) (err error) {
	defer run.RecoverTo(&err)
	results, err := c.batcher.f(ctx, records)
	if err != nil {
		return err
	}
	if len(results) != len(records) {
		return fmt.Errorf("the function returned %d results for %d records: return one for each record, in the same order", len(results), len(records))
	}
	for j := range c.members {
		if m := &c.members[j]; !m.record.NullValue {
			m.result = results[0]
			results = results[1:]
			err = cmp.Or(err, m.result.Err)
		}
	}
	c.answered = true
	return err
}

// Finish implements plan.Work. It settles each record, except for those that the policy retries. They stay in the batch.
func (c *batchCall[K, V, R]) Finish(callErr error) error {
	b := c.batcher
	var retried []member[K, V, R]
	var pause time.Duration
	for j := range c.members {
		m := &c.members[j]
		if !c.answered && !m.record.NullValue {
			m.result = Result[R]{Err: callErr}
		}
		if after, retry := b.spec.Policy.Pause(c.attempts, m.result.Err); retry && m.result.Err != nil {
			retried = append(retried, *m)
			pause = after
		} else if err := b.settle(m.waiter, &m.record, m.result.Value, m.result.Err); err != nil {
			return err
		}
	}
	if len(retried) == 0 {
		b.running--
		return b.dispatch(false)
	}
	b.ctx.Warn(b.In.Operator, fmt.Errorf("the call failed for %d of its %d records, which will be retried in %v; key %s: %w",
		len(retried), len(c.members), pause, run.KeyText(retried[0].record.Key), retried[0].result.Err))
	c.members = retried
	c.start(pause)
	return b.dispatch(false)
}
