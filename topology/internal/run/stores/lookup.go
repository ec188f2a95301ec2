package stores

import (
	"math"

	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// Lookup is a table that operators of the same task look up.
type Lookup[K, V any] interface {
	// Lookup returns the value that a key had at a time, in milliseconds since the Unix epoch.
	// Tables that are not versioned ignore the time. It returns a [run.RecordError] if the key is
	// invalid.
	Lookup(key K, at int64) (value V, found bool, err error)
}

// Latest is the lookup time that selects a versioned table's latest values.
const Latest = math.MaxInt64

// Updates emits the updates of a table without a store.
type Updates[K, V any] struct {
	next      *run.Outlet[K, V]
	out, null run.Record[K, V]
}

// NewUpdates creates the outlet of a node.
func NewUpdates[K, V any](i *run.Instance, n *graph.Node) *Updates[K, V] {
	return &Updates[K, V]{next: run.Next[K, V](i, n), null: run.NullRecord[K, V]()}
}

// Emit emits result if found is true. Otherwise it emits a tombstone if removed is true, meaning that the key may
// have had a result before. The tombstone may be redundant, but a necessary one is never omitted.
func (u *Updates[K, V]) Emit(key K, timestamp int64, result V, found, removed bool) error {
	switch {
	case found:
		u.out = run.Record[K, V]{Value: result}
	case removed:
		u.out = u.null
	default:
		return nil
	}
	u.out.Key = key
	u.out.Time = run.At(timestamp)
	return u.next.Send(&u.out)
}
