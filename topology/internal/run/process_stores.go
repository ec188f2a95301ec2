package run

import (
	"fmt"
	"slices"
	"time"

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
	if _, opened := i.Tables[n.ID]; !opened {
		NewKeyedTable(i, n, s.Key, s.Value, Discard)
	}
	return i.Tables[n.ID]
}

// Get returns the value of a key.
func (s *KeyValueStore[K, V]) Get(c *Context, key K) (value V, found bool, err error) {
	t, err := tableOf[*KeyedTable[K, V]](c, s, s.Name)
	if err != nil {
		return value, false, err
	}
	if value, found, err = t.Lookup(key, Latest); err != nil {
		return value, false, c.fail(err)
	}
	return value, found, nil
}

// Put sets a key. remove removes it.
func (s *KeyValueStore[K, V]) Put(c *Context, key K, value V, remove bool) error {
	t, err := tableOf[*KeyedTable[K, V]](c, s, s.Name)
	if err != nil {
		return err
	}
	e, err := t.Entry(key)
	if err != nil {
		return c.fail(err)
	}
	if remove {
		t.Cache.Remove(e, c.now.UnixMilli())
	} else if err := t.check(value); err != nil {
		return fmt.Errorf("store %q, key %s: %w", s.Name, KeyText(key), err)
	} else {
		t.Cache.renew(e, c.now.UnixMilli())
		t.Set(e, value, c.now.UnixMilli())
	}
	c.changed = true
	if err := t.Cache.Relieve(); err != nil {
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
		return Wrap("key", err)
	}
	last, err := s.Key.Append(nil, to)
	if err != nil {
		return Wrap("key", err)
	}
	return s.scan(c, NotNil(first), append(last, 0), f)
}

func (s *KeyValueStore[K, V]) scan(c *Context, from, to []byte, f func(K, V) bool) error {
	t, err := tableOf[*KeyedTable[K, V]](c, s, s.Name)
	if err != nil {
		return err
	}
	err = t.Cache.scan(from, to, false, func([]byte) bool { return false }, func(raw, row []byte) (bool, error) {
		timestamp, err := t.Cache.Decode(&t.spare, row)
		if err != nil {
			return false, err
		}
		if t.Cache.expired(timestamp) {
			return true, nil
		}
		key, err := s.Key.Decode(raw)
		return err == nil && f(key, t.spare.Value), err
	})
	if err != nil {
		return c.fail(err)
	}
	return nil
}

// VersionedStore implements topology.VersionedStore.
type VersionedStore[K, V any] struct {
	Name  string
	Key   Serde[K]
	Value Serde[V]
}

func (s *VersionedStore[K, V]) open(i *Instance, n *graph.Node) any {
	if _, opened := i.Tables[n.ID]; !opened {
		newVersionedTable(i, n, s.Key, s.Value, Discard)
	}
	return i.Tables[n.ID]
}

// Put adds a version. A null value, or remove, adds a removal.
func (s *VersionedStore[K, V]) Put(c *Context, key K, value V, remove bool, at time.Time) (stored bool, err error) {
	v, err := tableOf[*versionedTable[K, V]](c, s, s.Name)
	if err != nil {
		return false, err
	}
	timestamp, err := timestampOf(at)
	if err != nil {
		return false, fmt.Errorf("a version for store %q: %w", s.Name, err)
	}
	if stored, err = v.put(key, value, remove || v.table.null.IsNull(value), timestamp); err == nil {
		c.changed = c.changed || stored
		err = v.versions.Relieve()
	}
	if err != nil {
		return false, c.fail(err)
	}
	return stored, nil
}

// Get returns the value of a key at a time, and the times from and to which it is valid.
func (s *VersionedStore[K, V]) Get(c *Context, key K, at int64) (value V, from, to time.Time, found bool, err error) {
	v, err := tableOf[*versionedTable[K, V]](c, s, s.Name)
	if err != nil {
		return value, from, to, false, err
	}
	since, value, found, err := v.findAsOf(key, at)
	if err == nil && found {
		from = time.UnixMilli(since).UTC()
		to, err = v.versions.until(v.table.raw, since)
	}
	if err != nil {
		return value, from, to, false, c.fail(err)
	}
	return value, from, to, found, nil
}

// Versions calls f for the versions of a key that are valid between from and to, the newest first, until it
// returns false.
func (s *VersionedStore[K, V]) Versions(c *Context, key K, from, to time.Time, f func(value V, from, to time.Time) bool) error {
	v, err := tableOf[*versionedTable[K, V]](c, s, s.Name)
	if err != nil {
		return err
	}
	v.versions.beforeLookup()
	e, err := v.table.Entry(key)
	if err == nil {
		spare := &v.table.spare
		err = v.versions.each(e, from.UnixMilli(), to.UnixMilli(), spare, func(from, to time.Time) bool { return f(spare.Value, from, to) })
	}
	if err != nil {
		return c.fail(err)
	}
	return nil
}
