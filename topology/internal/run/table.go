package run

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// table keeps the latest value of each key. It caches a key-value store and emits the changed values
// at each flush.
type table[R, K, A any] struct {
	cache[K, A]
	emitter[R, K, A]
	key  Serde[K]
	raw  []byte
	page *page[K, A]
	// expiry is nil unless the rows have a time-to-live.
	expiry *expiry[R, K, A]
	// flushing keeps a lookup from evicting the entries of a flush.
	flushing bool
	// evicted has the figures of the last eviction. Until the cache has counted bypassUntil misses, it keeps entries
	// only from one flush to the next, see makeRoom.
	evicted     plan.CacheFigures
	bypassUntil uint64
}

// newTable returns the table of a node, which passes its updates to next.
func newTable[R, K, A any](i *Instance, n *graph.Node, key Serde[K], value Serde[A], resultKey func(K, Window) R, next *outlet[R, A]) *table[R, K, A] {
	t := makeTable(i, n, key, value, resultKey, next)
	if n.TTL.MS > 0 {
		t.expiry = &expiry[R, K, A]{table: t, ttl: n.TTL, rows: map[string]*agedKey{}}
		i.stateful = append(i.stateful, t.expiry) // New reverses the list
	}
	i.stateful = append(i.stateful, t)
	i.tables[n.ID] = t
	return t
}

// makeTable is [newTable] for a table that is part of another operator.
func makeTable[R, K, A any](i *Instance, n *graph.Node, key Serde[K], value Serde[A], resultKey func(K, Window) R, next *outlet[R, A]) *table[R, K, A] {
	return &table[R, K, A]{
		cache: newCache[K](i, n, value, false), emitter: newEmitter(next, resultKey), key: key, page: newPage[K, A](0, false),
	}
}

// newStore returns a table whose updates nobody reads.
func newStore[K, A any](i *Instance, n *graph.Node, key Serde[K], value Serde[A]) *table[K, K, A] {
	return newTable(i, n, key, value, sameKey, nowhere[K, A]())
}

// entry returns the entry of a key, or a [recordError] if the key does not encode.
func (t *table[R, K, A]) entry(key K) (*entry[K, A], error) {
	raw, err := t.key.Append(t.raw[:0], key)
	if err != nil {
		return nil, recordError{wrap("key", err)}
	}
	t.raw = raw
	return t.find(t.page, t.raw, key)
}

// lookup implements [lookup]. It returns the current value, flushed or not.
func (t *table[R, K, A]) lookup(key K, _ int64) (value A, found bool, err error) {
	e, err := t.look(key)
	if err != nil {
		return value, false, err
	}
	value, found = t.current(e)
	return value, found, nil
}

// look is entry for a key that is only read. Such keys fill the cache, too.
//
// A lookup must not flush, because the updates could reach an operator that is in the middle of a record or flush. So it
// evicts only clean entries, once there are enough of them to be worth a pass.
func (t *table[R, K, A]) look(key K) (*entry[K, A], error) {
	if t.full() && !t.flushing && 4*len(t.dirty) <= 3*len(t.page.list) {
		t.makeRoom()
	}
	return t.entry(key)
}

// open finds out whether the store is empty. If it is, the cache never needs to read it.
func (t *table[R, K, A]) open() error {
	if s, ok := t.store.(interface{ Size() int64 }); ok && s.Size() > 1<<20 {
		return nil // it is hardly empty, and a scan of a large store is slow to begin
	}
	t.page.complete = true
	return t.broken(t.store.Scan(nil, nil, false, func(_, _ []byte) bool {
		t.page.complete = false
		return false
	}))
}

func (t *table[R, K, A]) punctuate() error { return nil }

func (t *table[R, K, A]) flush() error {
	t.flushing = true
	defer func() { t.flushing = false }()
	err := t.flushEntries(t.emitEntry)
	if err == nil && t.counted.Misses < t.bypassUntil {
		t.evictAll(t.page)
		t.evicted = t.counted
	}
	return err
}

func (t *table[R, K, A]) emitEntry(e *entry[K, A]) error {
	if t.expiry != nil {
		t.expiry.written(e.raw, e.present, e.timestamp)
	}
	return t.emit(e.key, Window{}, e.value, e.present, e.timestamp)
}

// relieve flushes early and makes room if the cache is full.
func (t *table[R, K, A]) relieve() error {
	if !t.full() {
		return nil
	}
	if err := t.flush(); err != nil {
		return err
	}
	t.makeRoom()
	return nil
}

// makeRoom evicts clean entries.
//
// If there are far more keys than entries, most entries are evicted without having been used again. Keeping them costs
// more than the few hits save, because a large cache does not fit into the processor's. So the table stops keeping them
// for a while.
func (t *table[R, K, A]) makeRoom() {
	const missesPerHit, refills = 4, 64
	if hits, misses := t.counted.Hits-t.evicted.Hits, t.counted.Misses-t.evicted.Misses; misses > missesPerHit*hits {
		t.bypassUntil = t.counted.Misses + refills*uint64(len(t.page.list))
	}
	t.evicted = t.counted
	t.evict(t.page)
}

// Table keeps the last value of each key.
func Table[K, V any](spec Input[K, V], i *Instance, n *graph.Node) any {
	t, in := newTable(i, n, spec.Key, spec.Value, sameKey, next[K, V](i, n)), newInput(i, n, spec)
	return sink[K, V](func(r *Record[K, V]) error {
		if in.noKey(r) {
			return in.drop(plan.DropNullKey)
		}
		e, err := t.entry(r.Key)
		switch {
		case err != nil:
			return in.settle(err, r)
		case in.noValue(r):
			t.remove(e, r.Timestamp)
		default:
			if err := t.check(r.Value); err != nil {
				return in.handle(err, r)
			}
			t.set(e, r.Value, r.Timestamp)
		}
		e.timestamp = r.Timestamp // even if it is earlier, because the value is that of this record
		return t.relieve()
	})
}

// VersionedTable keeps the values of each key by event time.
func VersionedTable[K, V any](spec Input[K, V], i *Instance, n *graph.Node) any {
	v, in := newVersions(i, n, spec.Key, spec.Value, next[K, V](i, n)), newInput(i, n, spec)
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
		return v.relieve()
	})
}
