package run

import (
	"math"

	"github.com/leatlog/leat/topology/internal/graph"
)

// Lookup is a table that operators of the same task look up.
type Lookup[K, V any] interface {
	// Lookup returns the value that a key had at a time, in milliseconds since the Unix epoch.
	// Tables that are not versioned ignore the time. It returns a [RecordError] if the key is
	// invalid.
	Lookup(key K, at int64) (value V, found bool, err error)
}

// Latest is the time at which a versioned table has its latest values.
const Latest = math.MaxInt64

// Updates emits the updates of a table without a store.
type Updates[K, V any] struct {
	next      *Outlet[K, V]
	out, null Record[K, V]
}

func NewUpdates[K, V any](i *Instance, n *graph.Node) *Updates[K, V] {
	return &Updates[K, V]{next: Next[K, V](i, n), null: nullRecord[K, V]()}
}

// Emit emits a result. If there is none, it emits a removal if the key may have had a result before. That can
// be one removal too many, but never one too few.
func (u *Updates[K, V]) Emit(key K, timestamp int64, result V, found, removed bool) error {
	switch {
	case found:
		u.out = Record[K, V]{Value: result}
	case removed:
		u.out = u.null
	default:
		return nil
	}
	u.out.Key, u.out.Time = key, At(timestamp)
	return u.next.Send(&u.out)
}

// transformedTable looks up a table that is computed from the table of a node.
type transformedTable[K, V, R any] struct {
	i    *Instance
	node int
	f    func(K, V) (R, bool)
}

func (t transformedTable[K, V, R]) Lookup(key K, at int64) (result R, found bool, err error) {
	v, found, err := t.i.Tables[t.node].(Lookup[K, V]).Lookup(key, at)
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
		i.Tables[n.ID] = transformedTable[K, V, R]{i, node, f}
		updates, in := NewUpdates[K, R](i, n), NewInlet(i, n, spec)
		return Sink[K, V](func(r *Record[K, V]) error {
			var result R
			found := !in.NoValue(r)
			if found {
				result, found = f(r.Key, r.Value)
			}
			return updates.Emit(r.Key, r.Time.UnixMilli(), result, found, true)
		})
	}
}
