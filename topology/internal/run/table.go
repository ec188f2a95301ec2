package run

import (
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// table keeps the latest value of each key. It is the typed side of a [keyValueCache].
type table[K, V any] struct {
	cache *keyValueCache
	keys  Serde[K]
	null  nulls[V]
	// check is the [valueCheck] of the store.
	check func(V) error
	// raw has the bytes of the key that was used last.
	raw []byte
	// spare passes a key to the cache, or takes a value that is not cached.
	spare cell[K, V]
}

// newTable returns the table of a node, which passes its updates to emit.
func newTable[K, V any](i *Instance, n *graph.Node, keys Serde[K], values Serde[V], emit emitter) *table[K, V] {
	t := makeTable(i, n, keys, values, emit)
	t.cache.register(n)
	i.tables[n.ID] = t
	return t
}

// makeTable is [newTable] for a table that is part of another operator.
//
//go:noinline
func makeTable[K, V any](i *Instance, n *graph.Node, keys Serde[K], values Serde[V], emit emitter) *table[K, V] {
	return &table[K, V]{cache: newKeyValueCache(i, n, newCellType(keys, values), emit), keys: keys, null: nullCheck[V](), check: valueCheck(i, n, values)}
}

// entry returns the entry of a key, or a [recordError] if the key does not encode.
func (t *table[K, V]) entry(key K) (*entry, error) {
	raw, err := t.keys.Append(t.raw[:0], key)
	if err != nil {
		return nil, recordError{wrap("key", err)}
	}
	t.raw = raw
	if e := t.cache.cached(t.cache.page, raw); e != nil {
		return e, nil
	}
	t.spare.key = key
	return t.cache.add(t.cache.page, raw, &t.spare)
}

// cell returns the key and the value of an entry.
func (t *table[K, V]) cell(e *entry) *cell[K, V] { return e.cell.(*cell[K, V]) }

// current returns the value of an entry, unless it has expired.
func (t *table[K, V]) current(e *entry) (value V, found bool) {
	if t.cache.expired(e.timestamp) {
		return value, false
	}
	return e.cell.(*cell[K, V]).value, e.present
}

// set changes an entry.
func (t *table[K, V]) set(e *entry, value V, timestamp int64) {
	e.cell.(*cell[K, V]).value = value
	t.cache.changed(e, !t.null.isNull(value), timestamp)
}

// lookup implements [lookup]. It returns the current value, flushed or not.
func (t *table[K, V]) lookup(key K, _ int64) (value V, found bool, err error) {
	t.cache.beforeLookup()
	e, err := t.entry(key)
	if err != nil {
		return value, false, err
	}
	value, found = t.current(e)
	return value, found, nil
}

// Table keeps the last value of each key.
func Table[K, V any](spec Input[K, V], i *Instance, n *graph.Node) any {
	t, in := newTable(i, n, spec.Key, spec.Value, newEmitter(next[K, V](i, n), sameKey[K])), newInput(i, n, spec)
	return sink[K, V](func(r *Record[K, V]) error {
		if in.noKey(r) {
			return in.drop(plan.DropNullKey)
		}
		e, err := t.entry(r.Key)
		switch {
		case err != nil:
			return in.settle(err, r)
		case in.noValue(r):
			t.cache.remove(e, r.Timestamp)
		default:
			if err := t.check(r.Value); err != nil {
				return in.handle(err, r)
			}
			t.set(e, r.Value, r.Timestamp)
		}
		e.timestamp = r.Timestamp // even if it is earlier, because the value is that of this record
		return t.cache.relieve()
	})
}

// VersionedTable keeps the values of each key by event time.
func VersionedTable[K, V any](spec Input[K, V], i *Instance, n *graph.Node) any {
	v, in := newVersionedTable(i, n, spec.Key, spec.Value, newEmitter(next[K, V](i, n), sameKey[K])), newInput(i, n, spec)
	return sink[K, V](func(r *Record[K, V]) error {
		if in.noKey(r) {
			return in.drop(plan.DropNullKey)
		}
		stored, err := v.put(r.Key, r.Value, in.noValue(r), r.Timestamp)
		switch {
		case err != nil:
			return in.settle(err, r)
		case !stored:
			return in.drop(plan.DropLate)
		}
		return v.versions.relieve()
	})
}
