package run

import (
	"fmt"
	"math"
	"reflect"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// lookup is a table that operators of the same task look up.
type lookup[K, V any] interface {
	// lookup returns the value that a key had at a time, in milliseconds since the Unix epoch.
	// Tables that are not versioned ignore the time. It returns a [recordError] if the key is
	// invalid.
	lookup(key K, at int64) (value V, found bool, err error)
}

// Latest is the time at which a versioned table has its latest values.
const Latest = math.MaxInt64

// tableValue is the value that a table has for a key.
type tableValue[V any] struct {
	value V
	found bool
}

func lookUp[K, V any](i *Instance, node int, key K) (v tableValue[V], err error) {
	v.value, v.found, err = i.tables[node].(lookup[K, V]).lookup(key, Latest)
	return v, err
}

// finder returns the value of a table for a record. noKey is set if the record has no key for the table.
type finder[K, V, T any] func(r *Record[K, V]) (value T, found, noKey bool, err error)

// joinTable joins a stream with what find returns. left keeps the records that find nothing.
//
//go:noinline
func joinTable[K, V, T, R any](spec Input[K, V], left bool, f func(V, T, bool) R, find func(*Instance, *input[K, V]) finder[K, V, T]) Compile {
	return func(i *Instance, n *graph.Node) any {
		next, in, out := next[K, R](i, n), newInput(i, n, spec), new(Record[K, R])
		find := find(i, in)
		return sink[K, V](func(r *Record[K, V]) error {
			if in.noValue(r) {
				return in.drop(plan.DropNullValue)
			}
			value, found, noKey, err := find(r)
			switch {
			case err != nil:
				return in.settle(err, r)
			case noKey && !left:
				return in.drop(plan.DropNullKey)
			case !found && !left:
				return nil
			}
			*out = Record[K, R]{Key: r.Key, nullKey: r.nullKey, Value: f(r.Value, value, found), Timestamp: r.Timestamp, Headers: r.Headers}
			return next.send(out)
		})
	}
}

// JoinTable joins a stream with the table of a node. A versioned table is looked up at the event time of the
// record.
//
//go:noinline
func JoinTable[K, V, T, R any](spec Input[K, V], node int, left bool, f func(V, T, bool) R) Compile {
	return joinTable(spec, left, f, func(i *Instance, in *input[K, V]) finder[K, V, T] {
		var table lookup[K, T] // compiled after this operator
		return func(r *Record[K, V]) (value T, found, noKey bool, err error) {
			if in.noKey(r) {
				return value, false, true, nil
			}
			if table == nil {
				table = i.tables[node].(lookup[K, T])
			}
			value, found, err = table.lookup(r.Key, r.Timestamp)
			return value, found, false, err
		}
	})
}

// JoinGlobal joins a stream with a global table by the key that key returns.
//
//go:noinline
func JoinGlobal[K, V, G, T, R any](spec Input[K, V], topic string, keys Serde[G], values Serde[T], left bool, key func(K, V) G, f func(V, T, bool) R) Compile {
	return joinTable(spec, left, f, func(i *Instance, in *input[K, V]) finder[K, V, T] {
		rows, null := i.ctx.Global(topic), nullCheck[G]()
		var raw, stored []byte
		return func(r *Record[K, V]) (value T, found, noKey bool, err error) {
			k := key(r.Key, r.Value)
			if null.isNull(k) {
				return value, false, true, nil
			}
			if raw, err = keys.Append(raw[:0], k); err != nil {
				return value, false, false, recordError{fmt.Errorf("key for the global table of %q: %w", topic, err)}
			}
			if stored, found, err = rows.Get(stored[:0], raw); err != nil || !found {
				return value, false, false, broken(i, in.operator, err)
			}
			if value, err = values.Decode(stored); err != nil {
				return value, false, false, recordError{fmt.Errorf("value in the global table of %q, as a %s: %w", topic, reflect.TypeFor[T](), err)}
			}
			return value, true, false, nil
		}
	})
}

// updates emits the updates of a table without a store.
type updates[K, V any] struct {
	next      *outlet[K, V]
	out, null Record[K, V]
}

func newUpdates[K, V any](i *Instance, n *graph.Node) *updates[K, V] {
	return &updates[K, V]{next: next[K, V](i, n), null: nullRecord[K, V]()}
}

// emit emits a result. If there is none, it emits a removal if the key may have had a result before. That can
// be one removal too many, but never one too few.
func (u *updates[K, V]) emit(key K, timestamp int64, result V, found, removed bool) error {
	switch {
	case found:
		u.out = Record[K, V]{Value: result}
	case removed:
		u.out = u.null
	default:
		return nil
	}
	u.out.Key, u.out.Timestamp = key, timestamp
	return u.next.send(&u.out)
}

// TableJoin describes a join of the tables of two nodes by key.
type TableJoin[K, A, B, R any] struct {
	A, B int
	// NeedA and NeedB are set if the result needs a value of the table.
	NeedA, NeedB bool
	F            func(a A, hasA bool, b B, hasB bool) R
}

func (spec TableJoin[K, A, B, R]) result(a tableValue[A], b tableValue[B]) (result R, found bool) {
	if !a.found && (spec.NeedA || !b.found) || !b.found && spec.NeedB {
		return result, false
	}
	return spec.F(a.value, a.found, b.value, b.found), true
}

// joinedTables looks up a join of tables.
type joinedTables[K, A, B, R any] struct {
	TableJoin[K, A, B, R]
	i *Instance
}

func (j joinedTables[K, A, B, R]) lookup(key K, _ int64) (result R, found bool, err error) {
	a, err := lookUp[K, A](j.i, j.A, key)
	if err != nil {
		return result, false, err
	}
	b, err := lookUp[K, B](j.i, j.B, key)
	if err != nil {
		return result, false, err
	}
	result, found = j.result(a, b)
	return result, found, nil
}

// Compile creates the operator.
func (spec TableJoin[K, A, B, R]) Compile(i *Instance, n *graph.Node) any {
	i.tables[n.ID] = joinedTables[K, A, B, R]{spec, i}
	updates, nullA, nullB := newUpdates[K, R](i, n), nullCheck[A](), nullCheck[B]()
	return ports{
		sink[K, A](func(r *Record[K, A]) error {
			b, err := lookUp[K, B](i, spec.B, r.Key)
			if err != nil {
				return broken(i, n.Name, err)
			}
			a := tableValue[A]{r.Value, !r.nullValue && !nullA.isNull(r.Value)}
			result, found := spec.result(a, b)
			return updates.emit(r.Key, r.Timestamp, result, found, !a.found)
		}),
		sink[K, B](func(r *Record[K, B]) error {
			a, err := lookUp[K, A](i, spec.A, r.Key)
			if err != nil {
				return broken(i, n.Name, err)
			}
			b := tableValue[B]{r.Value, !r.nullValue && !nullB.isNull(r.Value)}
			result, found := spec.result(a, b)
			return updates.emit(r.Key, r.Timestamp, result, found, !b.found)
		}),
	}
}

// transformedTable looks up a table that is computed from the table of a node.
type transformedTable[K, V, R any] struct {
	i    *Instance
	node int
	f    func(K, V) (R, bool)
}

func (t transformedTable[K, V, R]) lookup(key K, at int64) (result R, found bool, err error) {
	v, found, err := t.i.tables[t.node].(lookup[K, V]).lookup(key, at)
	if err != nil || !found {
		return result, false, err
	}
	result, found = t.f(key, v)
	return result, found, nil
}

// TransformTable computes a table from the table of a node. f returns false for rows that it leaves out.
//
//go:noinline
func TransformTable[K, V, R any](spec Input[K, V], node int, f func(K, V) (R, bool)) Compile {
	return func(i *Instance, n *graph.Node) any {
		i.tables[n.ID] = transformedTable[K, V, R]{i, node, f}
		updates, in := newUpdates[K, R](i, n), newInput(i, n, spec)
		return sink[K, V](func(r *Record[K, V]) error {
			var result R
			found := !in.noValue(r)
			if found {
				result, found = f(r.Key, r.Value)
			}
			return updates.emit(r.Key, r.Timestamp, result, found, true)
		})
	}
}
