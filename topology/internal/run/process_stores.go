package run

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Store is a store of processors.
type Store interface {
	// open returns the table of the store in a task. The processor that is compiled first creates it. That is
	// the last one in the order of records, so the store is flushed after all operators that write to it.
	open(*Instance, *graph.Node) any
}

// tableOf returns the table of a store that a processor declares.
func tableOf[T any](c *Context, s Store, name string) (table T, err error) {
	j := slices.Index(c.stores, s)
	if j < 0 {
		return table, c.undeclared("store", name)
	}
	return c.tables[j].(T), nil
}

// KeyValueStore implements topology.KeyValueStore.
type KeyValueStore[K, V any] struct {
	Name  string
	Key   Serde[K]
	Value Serde[V]
}

func (s *KeyValueStore[K, V]) open(i *Instance, n *graph.Node) any {
	if _, opened := i.tables[n.ID]; !opened {
		newStore(i, n, s.Key, s.Value)
	}
	return i.tables[n.ID]
}

// Get returns the value of a key.
func (s *KeyValueStore[K, V]) Get(c *Context, key K) (value V, found bool, err error) {
	t, err := tableOf[*table[K, K, V]](c, s, s.Name)
	if err != nil {
		return value, false, err
	}
	if value, found, err = t.lookup(key, Latest); err != nil {
		return value, false, c.fail(err)
	}
	return value, found, nil
}

// Put sets a key. remove removes it.
func (s *KeyValueStore[K, V]) Put(c *Context, key K, value V, remove bool) error {
	t, err := tableOf[*table[K, K, V]](c, s, s.Name)
	if err != nil {
		return err
	}
	e, err := t.entry(key)
	if err != nil {
		return c.fail(err)
	}
	if remove {
		t.remove(e, c.now)
	} else if err := t.check(value); err != nil {
		return fmt.Errorf("store %q, key %s: %w", s.Name, keyText(key), err)
	} else {
		t.renew(e, value, c.now)
	}
	c.changed = true
	if err := t.relieve(); err != nil {
		return c.fail(err)
	}
	return nil
}

// Scan calls f for all keys in the order of their bytes, until it returns false.
func (s *KeyValueStore[K, V]) Scan(c *Context, f func(K, V) bool) error {
	return s.scan(c, nil, nil, f)
}

// Range is Scan for the keys from from to to, both included.
func (s *KeyValueStore[K, V]) Range(c *Context, from, to K, f func(K, V) bool) error {
	first, err := s.Key.Append(nil, from)
	if err != nil {
		return wrap("key", err)
	}
	last, err := s.Key.Append(nil, to)
	if err != nil {
		return wrap("key", err)
	}
	return s.scan(c, notNil(first), append(last, 0), f)
}

func (s *KeyValueStore[K, V]) scan(c *Context, from, to []byte, f func(K, V) bool) error {
	t, err := tableOf[*table[K, K, V]](c, s, s.Name)
	if err != nil {
		return err
	}
	err = t.scan(from, to, false, func([]byte) bool { return false }, func(raw, row []byte) (bool, error) {
		value, timestamp, err := t.decode(row)
		if err != nil {
			return false, err
		}
		if t.expired(timestamp) {
			return true, nil
		}
		key, err := s.Key.Decode(raw)
		return err == nil && f(key, value), err
	})
	if err != nil {
		return c.fail(err)
	}
	return nil
}

// scanChunk is how many rows are read before they are passed to the user.
const scanChunk = 256

// scan calls f for the rows between two keys, until it returns false. It reads them in chunks, so that f can
// change the store. last reports whether f does not need the rows behind a key.
func (t *table[R, K, A]) scan(from, to []byte, reverse bool, last func(key []byte) bool, f func(key, row []byte) (bool, error)) error {
	for {
		if err := t.flush(); err != nil {
			return err
		}
		var rows [][2][]byte
		err := t.store.Scan(from, to, reverse, func(key, row []byte) bool {
			rows = append(rows, [2][]byte{bytes.Clone(key), bytes.Clone(row)})
			return len(rows) < scanChunk && !last(key)
		})
		if err != nil {
			return t.broken(err)
		}
		for _, row := range rows {
			if more, err := f(row[0], row[1]); err != nil || !more {
				return t.broken(err)
			}
		}
		if len(rows) < scanChunk {
			return nil
		}
		if end := rows[len(rows)-1][0]; reverse {
			to = end
		} else {
			from = append(end, 0)
		}
	}
}

// VersionedStore implements topology.VersionedStore.
type VersionedStore[K, V any] struct {
	Name  string
	Key   Serde[K]
	Value Serde[V]
}

func (s *VersionedStore[K, V]) open(i *Instance, n *graph.Node) any {
	if _, opened := i.tables[n.ID]; !opened {
		newVersions(i, n, s.Key, s.Value, nowhere[K, V]())
	}
	return i.tables[n.ID]
}

// Put adds a version. A null value, or remove, adds a removal.
func (s *VersionedStore[K, V]) Put(c *Context, key K, value V, remove bool, at time.Time) (stored bool, err error) {
	v, err := tableOf[*versions[K, V]](c, s, s.Name)
	if err != nil {
		return false, err
	}
	timestamp, err := timestampOf(at)
	if err != nil {
		return false, fmt.Errorf("a version for store %q: %w", s.Name, err)
	}
	if stored, err = v.put(key, value, remove || v.null.isNull(value), timestamp); err == nil {
		c.changed = c.changed || stored
		err = v.relieve()
	}
	if err != nil {
		return false, c.fail(err)
	}
	return stored, nil
}

// Get returns the value of a key at a time, and the times from and to which it is valid.
func (s *VersionedStore[K, V]) Get(c *Context, key K, at int64) (value V, from, to time.Time, found bool, err error) {
	v, err := tableOf[*versions[K, V]](c, s, s.Name)
	if err != nil {
		return value, from, to, false, err
	}
	since, value, found, err := v.findAsOf(key, at)
	if err == nil && found {
		from = time.UnixMilli(since).UTC()
		to, err = v.until(v.raw, since)
	}
	if err != nil {
		return value, from, to, false, c.fail(err)
	}
	return value, from, to, found, nil
}

// Versions calls f for the versions of a key that are valid between from and to, the newest first, until it
// returns false.
func (s *VersionedStore[K, V]) Versions(c *Context, key K, from, to time.Time, f func(value V, from, to time.Time) bool) error {
	v, err := tableOf[*versions[K, V]](c, s, s.Name)
	if err != nil {
		return err
	}
	e, err := v.look(key)
	if err != nil {
		return c.fail(err)
	}
	first, last := max(0, from.UnixMilli()), to.UnixMilli()
	if first > last {
		return nil
	}
	if last < v.horizon() { // as in Get, only the latest version is known
		first = max(first, e.timestamp)
	} else {
		first = max(first, v.horizon())
	}
	if first > last {
		return nil
	}
	raw := bytes.Clone(v.raw)
	until, err := v.until(raw, last)
	if err != nil {
		return c.fail(err)
	}
	since := func(key []byte) int64 {
		_, at, _ := statekey.SplitVersionKey(nil, key)
		return at
	}
	low, high := statekey.VersionKey(nil, raw, 0), append(statekey.VersionKey(nil, raw, last), 0)
	err = v.scan(low, high, true, func(key []byte) bool { return since(key) <= first }, func(key, row []byte) (bool, error) {
		value, present, err := decodeVersion(row, v.value)
		if err != nil {
			return false, err
		}
		at := time.UnixMilli(since(key)).UTC()
		if present && !f(value, at, until) {
			return false, nil
		}
		until = at
		return since(key) > first, nil
	})
	if err != nil {
		return c.fail(err)
	}
	return nil
}
