package join

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// WaitingJoin describes a join of a stream with a table in which records wait for their row.
type WaitingJoin[K, V, T, R any] struct {
	run.Input[K, V]
	// Table is the node of the table, and Unmatched the node for records that find no row.
	Table, Unmatched int
	Wait             time.Duration
	F                func(V, T) R
}

type waitingJoiner[K, V, T, R any] struct {
	*run.Backlog[K, V]
	spec      *WaitingJoin[K, V, T, R]
	ctx       plan.Context
	table     run.Lookup[K, T]
	next      *run.Outlet[K, R]
	unmatched *run.Outlet[K, V]
	out       run.Record[K, R]
	waiting   run.Record[K, V]
	raw       []byte
}

// Compile creates the operator.
func (spec *WaitingJoin[K, V, T, R]) Compile(i *run.Instance, n *graph.Node) any {
	j := &waitingJoiner[K, V, T, R]{
		Backlog: run.NewBacklog(i, n, spec.Input), spec: spec, ctx: i.Ctx,
		next: run.Next[K, R](i, n), unmatched: run.Side[K, V](i, spec.Unmatched),
	}
	if len(i.Graph.Readers(spec.Unmatched)) == 0 {
		j.unmatched = &run.Outlet[K, V]{To: func(r *run.Record[K, V]) error {
			i.Ctx.Dropped(n.Name, plan.DropUnmatched,
				fmt.Errorf("key %s found no row within %v: to keep such records, read the second stream of the join", run.KeyText(r.Key), spec.Wait))
			return nil
		}}
	}
	i.Stateful = append(i.Stateful, j)
	return run.Ports{run.Sink[K, V](j.process), run.Sink[K, T](j.update)}
}

func (j *waitingJoiner[K, V, T, R]) Open() error {
	j.table = j.In.I.Tables[j.spec.Table].(run.Lookup[K, T])
	j.In.I.SetAlarm(0)
	return j.Backlog.Open()
}

// first returns the first waiting record of a key, or nil.
func (j *waitingJoiner[K, V, T, R]) first(key K) *run.Waiter {
	if len(j.Queues) == 0 {
		return nil
	}
	var err error
	if j.raw, err = j.In.Key.Append(j.raw[:0], key); err != nil {
		return nil // such a key cannot wait
	}
	return j.Queues[string(j.raw)].First
}

// update joins the records that wait for a row. The table is eager, so they get its first value.
func (j *waitingJoiner[K, V, T, R]) update(r *run.Record[K, T]) error {
	if w := j.first(r.Key); w != nil {
		return j.release(w)
	}
	return nil
}

func (j *waitingJoiner[K, V, T, R]) process(r *run.Record[K, V]) error {
	switch {
	case j.In.NoValue(r):
		return j.In.Drop(plan.DropNullValue)
	case j.In.NoKey(r):
		return j.unmatched.Send(r)
	}
	w := j.first(r.Key)
	if w != nil {
		if err := j.release(w); err != nil {
			return err
		}
		w = j.Queues[w.Raw].First
	}
	if w == nil {
		if done, err := j.join(r); done || err != nil {
			return err
		}
	}
	w, err := j.Add(r)
	if err != nil {
		return j.In.Settle(err, r)
	}
	j.In.I.SetAlarm(j.deadline(w))
	return nil
}

// join emits the result of a record. done is false if the table has no row for it.
func (j *waitingJoiner[K, V, T, R]) join(r *run.Record[K, V]) (done bool, err error) {
	row, found, err := j.table.Lookup(r.Key, r.Timestamp)
	switch {
	case err != nil:
		return true, j.In.Settle(err, r)
	case !found:
		return false, nil
	}
	j.out = run.Record[K, R]{Key: r.Key, Value: j.spec.F(r.Value, row), Timestamp: r.Timestamp, Headers: r.Headers}
	return true, j.next.Send(&j.out)
}

// joinWaiting is join for a record that has waited. It needs a guard of its own, see guarded in package run.
func (j *waitingJoiner[K, V, T, R]) joinWaiting(r *run.Record[K, V]) (done bool, err error) {
	if j.ctx.Careful() {
		defer func() {
			if value := recover(); value != nil {
				done, err = true, j.In.Handle(plan.Recovered(value), r)
			}
		}()
	}
	return j.join(r)
}

// release emits the records of a key, from the first one up to one that must wait longer.
func (j *waitingJoiner[K, V, T, R]) release(first *run.Waiter) error {
	i := j.In.I
	defer func(current plan.Stamp) { i.Stamp = current }(i.Stamp)
	for w := first; w != nil; w = w.Behind {
		i.Stamp = w.Stamp
		if err := j.Read(w, &j.waiting); err != nil {
			return err
		}
		done, err := j.joinWaiting(&j.waiting)
		if !done && j.expired(w) {
			done, err = true, j.unmatched.Send(&j.waiting)
		}
		if !done || err != nil {
			return err
		}
		if err := j.Remove(w); err != nil {
			return err
		}
	}
	return nil
}

// deadline returns the event time at which a record stops waiting.
func (j *waitingJoiner[K, V, T, R]) deadline(w *run.Waiter) int64 {
	return w.StreamTime + j.spec.Wait.Milliseconds() + 1
}

// expired reports whether a record has waited long enough. The clock counts only as far as the app
// has processed its input, because the row can be in the rest.
func (j *waitingJoiner[K, V, T, R]) expired(w *run.Waiter) bool {
	ctx, wait := j.ctx, j.spec.Wait.Milliseconds()
	return j.In.I.Time() >= j.deadline(w) || ctx.WallTime() >= w.WallTime+wait && ctx.Progress().Complete >= w.WallTime+wait
}

func (j *waitingJoiner[K, V, T, R]) Punctuate() error {
	for e := j.All.Front(); e != nil && j.expired(e.Value.(*run.Waiter)); e = j.All.Front() {
		if err := j.release(e.Value.(*run.Waiter)); err != nil {
			return err
		}
	}
	if oldest := j.All.Front(); oldest != nil {
		j.In.I.SetAlarm(j.deadline(oldest.Value.(*run.Waiter)))
	}
	return nil
}

// Ring implements run.Alarmed. A row after the deadline is never joined.
func (j *waitingJoiner[K, V, T, R]) Ring() error { return j.Punctuate() }

func (j *waitingJoiner[K, V, T, R]) Flush() error { return run.InOrder(j.Punctuate, j.Backlog.Flush) }
