package run

import (
	"fmt"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// KeyedTable keeps the latest value of each key. It is the typed side of a [keyValueCache].
type KeyedTable[K, V any] struct {
	Cache *keyValueCache
	keys  Serde[K]
	null  Nulls[V]
	// check is the [valueCheck] of the store.
	check func(V) error
	// raw has the bytes of the key that was used last.
	raw []byte
	// spare passes a key to the cache, or takes a value that is not cached.
	spare Cell[K, V]
}

// NewKeyedTable returns the table of a node, which passes its updates to emit.
func NewKeyedTable[K, V any](i *Instance, n *graph.Node, keys Serde[K], values Serde[V], emit Emitter) *KeyedTable[K, V] {
	t := makeTable(i, n, keys, values, emit)
	t.Cache.register(n)
	i.Tables[n.ID] = t
	return t
}

// makeTable is [NewKeyedTable] for a table that is part of another operator.
//
//go:noinline
func makeTable[K, V any](i *Instance, n *graph.Node, keys Serde[K], values Serde[V], emit Emitter) *KeyedTable[K, V] {
	return &KeyedTable[K, V]{Cache: newKeyValueCache(i, n, NewCellType(keys, values), emit), keys: keys, null: NullCheck[V](), check: valueCheck(i, n, values)}
}

// Entry returns the entry of a key, or a [RecordError] if the key does not encode.
func (t *KeyedTable[K, V]) Entry(key K) (*Entry, error) {
	raw, err := t.keys.Append(t.raw[:0], key)
	if err != nil {
		return nil, RecordError{Err: Wrap("key", err)}
	}
	t.raw = raw
	if e := t.Cache.Cached(t.Cache.page, raw); e != nil {
		return e, nil
	}
	t.spare.Key = key
	return t.Cache.Add(t.Cache.page, raw, &t.spare)
}

// Cell returns the key and the value of an entry.
func (t *KeyedTable[K, V]) Cell(e *Entry) *Cell[K, V] { return e.Cell.(*Cell[K, V]) }

// current returns the value of an entry, unless it has expired.
func (t *KeyedTable[K, V]) current(e *Entry) (value V, found bool) {
	if t.Cache.expired(e.Timestamp) {
		return value, false
	}
	return e.Cell.(*Cell[K, V]).Value, e.Present
}

// Set changes an entry.
func (t *KeyedTable[K, V]) Set(e *Entry, value V, timestamp int64) {
	e.Cell.(*Cell[K, V]).Value = value
	t.Cache.Changed(e, !t.null.IsNull(value), timestamp)
}

// Lookup implements [Lookup]. It returns the current value, flushed or not.
func (t *KeyedTable[K, V]) Lookup(key K, _ int64) (value V, found bool, err error) {
	t.Cache.beforeLookup()
	e, err := t.Entry(key)
	if err != nil {
		return value, false, err
	}
	value, found = t.current(e)
	return value, found, nil
}

// Table keeps the last value of each key.
func Table[K, V any](spec Input[K, V], i *Instance, n *graph.Node) any {
	t, in := NewKeyedTable(i, n, spec.Key, spec.Value, NewEmitter(Next[K, V](i, n), sameKey[K])), NewInlet(i, n, spec)
	return Sink[K, V](func(r *Record[K, V]) error {
		if in.NoKey(r) {
			return in.Drop(plan.DropNullKey)
		}
		e, err := t.Entry(r.Key)
		if err == nil && i.Redrive != nil && e.Timestamp > r.Time.UnixMilli() {
			warnOfOverwrite(i, n.Name, r.Key, e.Timestamp, r.Time.UnixMilli())
		}
		switch {
		case err != nil:
			return in.Settle(err, r)
		case in.NoValue(r):
			t.Cache.Remove(e, r.Time.UnixMilli())
		default:
			if err := t.check(r.Value); err != nil {
				return in.Handle(err, r)
			}
			t.Set(e, r.Value, r.Time.UnixMilli())
		}
		e.Timestamp = r.Time.UnixMilli() // even if it is earlier, because the value is that of this record
		return t.Cache.Relieve()
	})
}

// VersionedTable keeps the values of each key by event time.
func VersionedTable[K, V any](spec Input[K, V], i *Instance, n *graph.Node) any {
	v, in := newVersionedTable(i, n, spec.Key, spec.Value, NewEmitter(Next[K, V](i, n), sameKey[K])), NewInlet(i, n, spec)
	return Sink[K, V](func(r *Record[K, V]) error {
		if in.NoKey(r) {
			return in.Drop(plan.DropNullKey)
		}
		stored, err := v.put(r.Key, r.Value, in.NoValue(r), r.Time.UnixMilli())
		switch {
		case err != nil:
			return in.Settle(err, r)
		case !stored:
			return in.Drop(plan.DropLate)
		}
		return v.versions.Relieve()
	})
}

// warnOfOverwrite reports that a redriven record replaces a newer row of a table.
func warnOfOverwrite(i *Instance, table string, key any, row, record int64) {
	i.Ctx.Warn(table, fmt.Errorf("a redriven dead letter of %s replaces the newer value of key %s, which is of %s: "+
		"if that is wrong, write the current value to the input again", plan.TimeText(record), KeyText(key), plan.TimeText(row)))
}
