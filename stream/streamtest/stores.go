package streamtest

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/slicing"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// view reads a store in all tasks.
type view[K, V any] struct {
	driver *Driver
	rows   statekey.Reader[K, V]
	// slices is nil unless the store holds time slices instead of whole windows.
	slices *slicing.Store
}

// newView returns a view of an operator's store. key returns the key serde, which must include the window for a
// windowed store.
func newView[K, V any](d *Driver, operator string, kind state.Kind, key func(state.Spec) topology.Serde[K], value topology.Serde[V]) view[K, V] {
	d.t.Helper()
	for i := range d.plan.SubTopologies {
		sub := &d.plan.SubTopologies[i]
		for _, spec := range sub.Stores {
			formerly := func(o plan.Operator) bool { return o.Name == operator && o.Store == spec.Name }
			if spec.Name != operator && !slices.ContainsFunc(sub.Operators, formerly) {
				continue
			}
			if spec.Kind != kind {
				d.t.Fatalf("streamtest: store %q is a %s store, not a %s store", operator, spec.Kind, kind)
			}
			for _, t := range sub.Types[spec.Name] {
				if migrated, ok := t.Serde.(topology.Serde[V]); ok && migrated.Name() == plan.MigratedFormat(value.Name()) {
					value = migrated
				}
			}
			return view[K, V]{d, statekey.ReaderOf(statekey.NewRows(spec, key(spec), value)), slicing.Of(sub, spec.Name)}
		}
	}
	d.t.Fatalf("streamtest: the topology has no store %q", operator)
	return view[K, V]{}
}

// stores returns every task's instance of the store.
func (v view[K, V]) stores() (list []*changelog.Store) {
	for _, h := range v.driver.hosts {
		t := h.Tasks()[0]
		for i, s := range t.Stores {
			if t.Sub.Stores[i].Name == v.rows.Store() {
				list = append(list, s)
			}
		}
	}
	return list
}

// findKey calls read with the encoded key on each partition, and returns the match. If two partitions hold the key,
// the input was partitioned inconsistently, and findKey fails the test.
func findKey[K, V, R any](v view[K, V], key K, read func(s *changelog.Store, raw []byte) (R, bool, error)) (result R, found bool) {
	t := v.driver.t
	t.Helper()
	raw, err := v.rows.AppendKey(nil, key)
	v.driver.must(err)
	for _, s := range v.stores() {
		r, here, err := read(s, raw)
		switch {
		case err != nil:
			t.Fatalf("streamtest: store %q: key %v: %v", v.rows.Store(), key, err)
		case here && found:
			t.Fatalf("streamtest: store %q has key %v on two partitions", v.rows.Store(), key)
		case here:
			result, found = r, true
		}
	}
	return result, found
}

func (v view[K, V]) get(key K) (V, bool) {
	v.driver.t.Helper()
	return findKey(v, key, func(s *changelog.Store, raw []byte) (value V, found bool, err error) {
		stored, found, err := s.Get(nil, raw)
		start, _, _ := statekey.SplitWindowKey(raw)
		if v.slices != nil {
			err = v.eachWindow(s, start, start, func(key, row []byte) bool {
				stored = row
				found = bytes.Equal(key, raw)
				return !found
			})
		}
		if err == nil && found {
			_, value, _, found, err = v.rows.Decode(raw, stored)
		}
		return value, found, err
	})
}

// scan calls f for each row. found is false for a removed version.
func (v view[K, V]) scan(f func(raw []byte, key K, value V, timestamp int64, found bool)) {
	v.driver.t.Helper()
	var from, to []byte // bounds that exclude the operator's event-time row
	switch kind := v.rows.Kind(); {
	case kind == state.Versioned:
		from = append(statekey.VersionClockKey(), 0)
	case kind.Expires():
		to = statekey.WindowKey(nil, -1, nil)
	}
	for _, s := range v.stores() {
		var failed error
		each := func(raw, stored []byte) bool {
			key, value, timestamp, found, err := v.rows.Decode(raw, stored)
			failed = err
			if err == nil {
				f(raw, key, value, timestamp, found)
			}
			return err == nil
		}
		if v.slices != nil {
			v.driver.must(v.eachWindow(s, 0, math.MaxInt64-1, each))
		} else {
			v.driver.must(s.Scan(from, to, false, each))
		}
		v.driver.must(failed)
	}
}

// eachWindow merges the time slices in s into windows. It calls f for each window that starts between from and to,
// until f returns false.
func (v view[K, V]) eachWindow(s *changelog.Store, from, to int64, f func(key, row []byte) bool) error {
	var rows []slicing.Row
	low, high := v.slices.Range(from, to)
	scanErr := s.Scan(low, high, false, func(key, row []byte) bool {
		rows = append(rows, slicing.Row{Key: bytes.Clone(key), Value: bytes.Clone(row)})
		return true
	})
	retained, err := v.slices.Retained(s)
	q := slicing.Query{Store: v.slices}
	if err := cmp.Or(scanErr, err, q.Add(rows, retained)); err != nil {
		return err
	}
	for r, err := range q.Between(from, to, false) {
		if err != nil || !f(r.Key, r.Value) {
			return err
		}
	}
	return nil
}

// Entry is a key-value pair read from a store.
type Entry[K, V any] struct {
	Key   K
	Value V
	// Window is set in window and session stores.
	Window topology.Window
}

// Store reads one of the topology's key-value stores, such as a Count's. It shows committed state. With
// [ManualCommit], it also shows uncommitted updates that a cache has flushed early.
type Store[K, V any] struct{ view[K, V] }

// Store returns the key-value store of an operator.
func (d *Driver) Store[K, V any](name string, key topology.Serde[K], value topology.Serde[V]) *Store[K, V] {
	d.t.Helper()
	return &Store[K, V]{newView(d, name, state.KeyValue, func(state.Spec) topology.Serde[K] { return key }, value)}
}

// Get returns the value of a key. It returns false if the key has no value.
func (s *Store[K, V]) Get(key K) (V, bool) {
	s.driver.t.Helper()
	return s.get(key)
}

// All returns all entries, partition by partition, in the order of the encoded keys.
func (s *Store[K, V]) All() (list []Entry[K, V]) {
	s.driver.t.Helper()
	s.scan(func(_ []byte, key K, value V, _ int64, _ bool) {
		list = append(list, Entry[K, V]{Key: key, Value: value})
	})
	return list
}

// windows reads a store whose keys are windows.
type windows[K, V any] struct {
	view[topology.WindowedKey[K], V]
}

// All returns all entries in the order of their windows.
func (w *windows[K, V]) All() (list []Entry[K, V]) {
	w.driver.t.Helper()
	w.scan(func(_ []byte, key topology.WindowedKey[K], value V, _ int64, _ bool) {
		list = append(list, Entry[K, V]{key.Key, value, key.Window})
	})
	slices.SortStableFunc(list, func(a, b Entry[K, V]) int { return cmp.Compare(a.Window.End, b.Window.End) })
	return list
}

// WindowStore reads a window store, such as the store of a Count with tumbling windows.
type WindowStore[K, V any] struct{ windows[K, V] }

// WindowStore returns the window store of an operator.
func (d *Driver) WindowStore[K, V any](name string, key topology.Serde[K], value topology.Serde[V]) *WindowStore[K, V] {
	d.t.Helper()
	keys := func(spec state.Spec) topology.Serde[topology.WindowedKey[K]] {
		for _, s := range manifest.New(d.plan, appID, nil).Stores {
			if s.Name == spec.Name && s.Windows != nil && s.Windows.Calendar != nil {
				return plan.CalendarKeys(key, s.Windows.Calendar)
			}
		}
		return serde.Windowed(key, spec.WindowSize)
	}
	return &WindowStore[K, V]{windows[K, V]{newView(d, name, state.Window, keys, value)}}
}

// Get returns the value of a key in the window that begins at start.
func (w *WindowStore[K, V]) Get(key K, start time.Time) (V, bool) {
	w.driver.t.Helper()
	from := start.UnixMilli()
	return w.get(topology.WindowedKey[K]{Key: key, Window: topology.Window{Start: from, End: from + w.rows.WindowSize()}})
}

// SessionStore reads a session store.
type SessionStore[K, V any] struct{ windows[K, V] }

// SessionStore returns the session store of an operator.
func (d *Driver) SessionStore[K, V any](name string, key topology.Serde[K], value topology.Serde[V]) *SessionStore[K, V] {
	d.t.Helper()
	keys := func(state.Spec) topology.Serde[topology.WindowedKey[K]] { return serde.Session(key) }
	return &SessionStore[K, V]{windows[K, V]{newView(d, name, state.Session, keys, value)}}
}

// Get returns the value of a session. start and end are the times of its first and its last record.
func (s *SessionStore[K, V]) Get(key K, start, end time.Time) (V, bool) {
	s.driver.t.Helper()
	return s.get(topology.WindowedKey[K]{Key: key, Window: topology.Window{Start: start.UnixMilli(), End: end.UnixMilli()}})
}
