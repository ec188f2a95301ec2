package run

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/leatlog/leat/internal/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
)

// A versioned store has a row for each version of a key, under statekey.VersionKey, and the mark of its
// [eventClock] under statekey.VersionNote. The rows of versions are
//
//	a value    | 1 (1) | value (n) |
//	a removal  | 0 (1) |
//
// A version is valid until the next version of its key. A removal has a row, so that a late version can
// precede it.
const (
	removedVersion = statekey.RemovedVersion
	valueVersion   = statekey.ValueVersion
)

var errVersion = errors.New("a stored version is neither a value nor a removal")

func decodeVersion[V any](row []byte, serde Serde[V]) (value V, present bool, err error) {
	switch {
	case len(row) == 1 && row[0] == removedVersion:
		return value, false, nil
	case len(row) < 1 || row[0] != valueVersion:
		return value, false, errVersion
	}
	if value, err = serde.Decode(row[1:]); err != nil {
		return value, false, wrap("stored version", err)
	}
	return value, true, nil
}

// versions keeps the versions of each key. The table has the latest ones and emits them. Rows are written
// at once, because a later write never replaces them.
type versions[K, V any] struct {
	*table[K, K, V]
	// clock is the time of the store, the greatest one of its versions (KIP-889).
	clock   eventClock
	history int64
	sweeper versionSweeper
	row     []byte
}

func newVersions[K, V any](i *Instance, n *graph.Node, key Serde[K], value Serde[V], next *outlet[K, V]) *versions[K, V] {
	v := &versions[K, V]{table: makeTable(i, n, key, value, sameKey, next), history: n.Store.Retention.Milliseconds()}
	v.load = v.loadLatest
	v.clock = newEventClock(i, n.Name, v.store, statekey.VersionNote())
	v.sweeper.store = v.store
	i.stateful = append(i.stateful, v)
	i.tables[n.ID] = v
	return v
}

// loadLatest reads the latest version of a key. Its timestamp stays -1 if there is none.
func (v *versions[K, V]) loadLatest(e *entry[K, V]) error {
	var failed error
	_, err := statekey.VersionAsOf(v.store, []byte(e.raw), math.MaxInt64, func(from int64, row []byte) {
		e.timestamp, e.size = from, len(row)
		e.value, e.present, failed = decodeVersion(row, v.value)
		e.stored = e.present
	})
	return cmp.Or(err, failed)
}

// horizon is the time before which only the latest versions are known.
func (v *versions[K, V]) horizon() int64 { return v.clock.time - v.history }

// put adds the version of a key that is valid from a time, or replaces it. null adds a removal. stored is
// false if the time is before the history.
func (v *versions[K, V]) put(key K, value V, null bool, at int64) (stored bool, err error) {
	if at < v.horizon() {
		return false, nil
	}
	e, err := v.entry(key)
	if err != nil {
		return false, err
	}
	v.row = append(v.row[:0], removedVersion)
	if !null {
		v.row[0] = valueVersion
		row, err := v.value.Append(v.row, value)
		if err != nil {
			return false, recordError{wrap("value", err)}
		}
		v.row = row
	}
	v.keyBuf = statekey.VersionKey(v.keyBuf[:0], v.raw, at)
	if err := v.store.Put(v.keyBuf, v.row, at); err != nil {
		return false, v.broken(err)
	}
	v.counted.Writes++
	v.sweeper.written++
	v.clock.observe(at)
	if at < e.timestamp {
		return true, nil // it changes the past only, which is not emitted (KIP-914)
	}
	v.bytes += len(v.row) - e.size
	e.size = len(v.row)
	if null {
		v.remove(e, at)
	} else {
		v.set(e, value, at)
	}
	return true, nil
}

// lookup implements [lookup].
func (v *versions[K, V]) lookup(key K, at int64) (value V, found bool, err error) {
	_, value, found, err = v.findAsOf(key, at)
	return value, found, err
}

// findAsOf returns the value of a key at a time, and the time from which it is valid. Before the history
// it finds only versions that are still the latest, as in Kafka Streams.
func (v *versions[K, V]) findAsOf(key K, at int64) (from int64, value V, found bool, err error) {
	e, err := v.look(key)
	switch {
	case err != nil:
		return 0, value, false, err
	case at >= e.timestamp:
		return e.timestamp, e.value, e.present, nil
	case at < v.horizon():
		return 0, value, false, nil
	}
	return v.findStored(at)
}

// findStored is findAsOf for a version of the current key that is not the latest. It is a function of its
// own, because the results of a function with such a closure are always allocated.
func (v *versions[K, V]) findStored(at int64) (from int64, value V, found bool, err error) {
	var failed error
	_, err = statekey.VersionAsOf(v.store, v.raw, at, func(time int64, row []byte) {
		from = time
		value, found, failed = decodeVersion(row, v.value)
	})
	return from, value, found, v.broken(cmp.Or(err, failed))
}

// until returns the time of the next version of a key, or the zero time if there is none.
func (v *versions[K, V]) until(raw []byte, at int64) (time.Time, error) {
	if e := v.page.entries[string(raw)]; e != nil && at >= e.timestamp {
		return time.Time{}, nil
	}
	next, found, err := statekey.VersionAfter(v.store, raw, at)
	if err != nil || !found {
		return time.Time{}, v.broken(err)
	}
	return time.UnixMilli(next).UTC(), nil
}

func (v *versions[K, V]) open() error { return inOrder(v.clock.open, v.table.open) }

func (v *versions[K, V]) flush() error {
	if err := v.table.flush(); err != nil {
		return err
	}
	// Sweep to the history of the last completed commit. Without transactions the records of this commit
	// may be processed again, and need the same history.
	horizon := v.clock.marked - v.history
	if err := v.clock.flush(); err != nil {
		return err
	}
	return v.broken(v.sweeper.sweep(horizon, v.clock.time))
}
