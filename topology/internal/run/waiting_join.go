package run

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// WaitingJoin describes a join of a stream with a table in which records wait for their row.
type WaitingJoin[K, V, T, R any] struct {
	Input[K, V]
	// Table is the node of the table, and Unmatched the node for records that find no row.
	Table, Unmatched int
	Wait             time.Duration
	F                func(V, T) R
}

type waitingJoiner[K, V, T, R any] struct {
	*backlog[K, V]
	spec      *WaitingJoin[K, V, T, R]
	ctx       plan.Context
	table     lookup[K, T]
	next      *outlet[K, R]
	unmatched *outlet[K, V]
	// updated has keys with waiting records whose row has changed. They are joined later, outside of the
	// flush of the table.
	updated []string
	out     Record[K, R]
	waiting Record[K, V]
	raw     []byte
}

// Compile creates the operator.
func (spec *WaitingJoin[K, V, T, R]) Compile(i *Instance, n *graph.Node) any {
	j := &waitingJoiner[K, V, T, R]{
		backlog: newBacklog(i, n, spec.Input), spec: spec, ctx: i.ctx,
		next: next[K, R](i, n), unmatched: side[K, V](i, spec.Unmatched),
	}
	if len(i.graph.Readers(spec.Unmatched)) == 0 {
		j.unmatched = &outlet[K, V]{to: func(r *Record[K, V]) error {
			i.ctx.Dropped(n.Name, plan.DropUnmatched,
				fmt.Errorf("key %s found no row within %v: to keep such records, read the second stream of the join", keyText(r.Key), spec.Wait))
			return nil
		}}
	}
	i.stateful = append(i.stateful, j)
	return ports{sink[K, V](j.process), sink[K, T](j.update)}
}

func (j *waitingJoiner[K, V, T, R]) open() error {
	j.table = j.in.i.tables[j.spec.Table].(lookup[K, T])
	return j.backlog.open()
}

// first returns the first waiting record of a key, or nil.
func (j *waitingJoiner[K, V, T, R]) first(key K) *waiter {
	if len(j.queues) == 0 {
		return nil
	}
	var err error
	if j.raw, err = j.in.Key.Append(j.raw[:0], key); err != nil {
		return nil // such a key cannot wait
	}
	return j.queues[string(j.raw)].first
}

func (j *waitingJoiner[K, V, T, R]) update(r *Record[K, T]) error {
	if w := j.first(r.Key); w != nil {
		j.updated = append(j.updated, w.raw)
	}
	return nil
}

func (j *waitingJoiner[K, V, T, R]) process(r *Record[K, V]) error {
	switch {
	case j.in.noValue(r):
		return j.in.drop(plan.DropNullValue)
	case j.in.noKey(r):
		return j.unmatched.send(r)
	}
	w := j.first(r.Key)
	if w != nil {
		if err := j.release(w); err != nil {
			return err
		}
		w = j.queues[w.raw].first
	}
	if w == nil {
		if done, err := j.join(r); done || err != nil {
			return err
		}
	}
	_, err := j.add(r)
	return j.in.settle(err, r)
}

// join emits the result of a record. done is false if the table has no row for it.
func (j *waitingJoiner[K, V, T, R]) join(r *Record[K, V]) (done bool, err error) {
	row, found, err := j.table.lookup(r.Key, r.Timestamp)
	switch {
	case err != nil:
		return true, j.in.settle(err, r)
	case !found:
		return false, nil
	}
	j.out = Record[K, R]{Key: r.Key, Value: j.spec.F(r.Value, row), Timestamp: r.Timestamp, Headers: r.Headers}
	return true, j.next.send(&j.out)
}

// joinWaiting is join for a record that has waited. It needs a guard of its own, see [guarded].
func (j *waitingJoiner[K, V, T, R]) joinWaiting(r *Record[K, V]) (done bool, err error) {
	if j.ctx.Careful() {
		defer func() {
			if value := recover(); value != nil {
				done, err = true, j.in.handle(plan.Recovered(value), r)
			}
		}()
	}
	return j.join(r)
}

// release emits the records of a key, from the first one up to one that must wait longer.
func (j *waitingJoiner[K, V, T, R]) release(first *waiter) error {
	for w := first; w != nil; w = w.behind {
		if err := j.read(w, &j.waiting); err != nil {
			return err
		}
		done, err := j.joinWaiting(&j.waiting)
		if !done && j.expired(w) {
			done, err = true, j.unmatched.send(&j.waiting)
		}
		if !done || err != nil {
			return err
		}
		if err := j.remove(w); err != nil {
			return err
		}
	}
	return nil
}

// expired reports whether a record has waited long enough. The clock counts only as far as the app
// has processed its input, because the row can be in the rest.
func (j *waitingJoiner[K, V, T, R]) expired(w *waiter) bool {
	ctx, wait := j.ctx, j.spec.Wait.Milliseconds()
	return ctx.StreamTime() > w.streamTime+wait || ctx.WallTime() >= w.wallTime+wait && ctx.Progress().Complete >= w.wallTime+wait
}

func (j *waitingJoiner[K, V, T, R]) punctuate() error {
	for e := j.all.Front(); e != nil && j.expired(e.Value.(*waiter)); e = j.all.Front() {
		if err := j.release(e.Value.(*waiter)); err != nil {
			return err
		}
	}
	for ; len(j.updated) > 0; j.updated = j.updated[1:] {
		if err := j.release(j.queues[j.updated[0]].first); err != nil {
			return err
		}
	}
	return nil
}

func (j *waitingJoiner[K, V, T, R]) flush() error { return inOrder(j.punctuate, j.backlog.flush) }
