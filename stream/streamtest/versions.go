package streamtest

import (
	"bytes"
	"cmp"
	"math"
	"time"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology"
)

// VersionedStore reads a versioned store, such as a ToVersionedTable's. If you ask about a time older than the
// retained history, it only finds versions that are still current.
type VersionedStore[K, V any] struct{ view[K, V] }

// VersionedStore returns the versioned store of an operator.
func (d *Driver) VersionedStore[K, V any](name string, key topology.Serde[K], value topology.Serde[V]) *VersionedStore[K, V] {
	d.t.Helper()
	return &VersionedStore[K, V]{newView(d, name, state.Versioned, func(state.Spec) topology.Serde[K] { return key }, value)}
}

// Get returns the latest version of a key. It returns false if the key has no value.
func (s *VersionedStore[K, V]) Get(key K) (topology.VersionedValue[V], bool) {
	s.driver.t.Helper()
	return s.asOf(key, math.MaxInt64)
}

// GetAsOf returns the version of a key that was valid at the given time, with millisecond precision. It returns false
// if the key had no value then.
func (s *VersionedStore[K, V]) GetAsOf(key K, at time.Time) (topology.VersionedValue[V], bool) {
	s.driver.t.Helper()
	return s.asOf(key, at.UnixMilli())
}

func (s *VersionedStore[K, V]) asOf(key K, at int64) (topology.VersionedValue[V], bool) {
	s.driver.t.Helper()
	return findKey(s.view, key, func(store *changelog.Store, raw []byte) (version topology.VersionedValue[V], found bool, err error) {
		var failed error
		_, err = statekey.VersionAsOf(store, raw, at, func(from int64, row []byte) {
			version.From = time.UnixMilli(from).UTC()
			_, version.Value, _, found, failed = s.rows.Decode(statekey.VersionKey(nil, raw, from), row)
		})
		if err = cmp.Or(err, failed); err != nil || !found {
			return version, false, err
		}
		next, more, err := statekey.VersionAfter(store, raw, at)
		if err != nil || !more {
			return version, true, err
		}
		version.To = time.UnixMilli(next).UTC()
		clockRow, _, err := store.Get(nil, statekey.VersionClockKey())
		return version, at >= s.rows.Horizon(clockRow), err
	})
}

// VersionEntry pairs a key with one of its versions.
type VersionEntry[K, V any] struct {
	Key K
	topology.VersionedValue[V]
}

// All returns all versions, ordered by partition, encoded key and time. It includes expired versions that haven't
// been deleted yet.
func (s *VersionedStore[K, V]) All() (list []VersionEntry[K, V]) {
	s.driver.t.Helper()
	var last []byte // the previous version's key, or nil if that version was a deletion
	s.scan(func(raw []byte, key K, value V, timestamp int64, found bool) {
		from := time.UnixMilli(timestamp).UTC()
		prefix, _ := statekey.VersionPrefix(raw)
		if last != nil && bytes.Equal(prefix, last) {
			list[len(list)-1].To = from
		}
		last = nil
		if found {
			last = bytes.Clone(prefix)
			list = append(list, VersionEntry[K, V]{key, topology.VersionedValue[V]{Value: value, From: from}})
		}
	})
	return list
}
