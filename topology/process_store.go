package topology

import (
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/processor"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// ProcessorStore is a [KeyValueStore], a [VersionedStore] or [Timers] of any types.
type ProcessorStore interface {
	// declare adds the store to a topology, once, and returns its node.
	declare(*Topology) int
	runtime() processor.Store
}

// processorStore is the declaration of a store.
type processorStore[K, V any] struct {
	spec    state.Spec
	key     Serde[K]
	value   Serde[V]
	options options
}

// declareStore adds a store to a topology unless it was added before.
func (d *processorStore[K, V]) declareStore(t *Topology, s ProcessorStore) int {
	if id, known := t.stores[s]; known {
		return id
	}
	spec := d.spec
	kind := graph.Kind("store")
	spec.KeyFormat = d.key.Name()
	spec.ValueFormat = d.value.Name()
	if spec.Kind == state.Versioned {
		kind = "versioned-store"
	}
	n := t.processorStoreNode(spec.Name, kind, &d.options, spec, d.key, d.value)
	t.setHistory(&n)
	n.Routing = processorRouting(d.options.sameKeys, stores.TableOwner(spec.Kind), d.key)
	t.stores[s] = t.add(n, run.Code{Compile: run.NoRecords, Rows: plan.NewRowFormat(d.key, d.value)}) // its processors open it
	return t.stores[s]
}

// processorStoreProperties are those of a store that processors use.
var processorStoreProperties = prop.Properties{
	Role: prop.Store, Keys: prop.SameKeys, Emits: prop.Records, Order: prop.AnyOrder, State: prop.FromProcessors, Past: prop.AllPast,
	Holds: prop.HoldsNothing, Time: prop.Timeless, Clock: prop.NoClock, Calls: prop.NoCalls,
}

// processorStoreNode returns the node of a store that processors use.
func (t *Topology) processorStoreNode(name string, kind graph.Kind, o *options, store state.Spec, key, value run.Format) graph.Node {
	if o.policy != nil {
		t.mistake(name, "OnError is an option of operators, not of stores: pass it to Process")
	}
	if len(o.serdes) > 0 {
		t.mistake(name, "the serde of this store is an argument: pass it there, and remove ValueSerde")
	}
	t.checkSerde(name, key)
	t.checkSerde(name, value)
	t.checkMigrations(name, o, value)
	return t.withStore(graph.Node{Name: name, Kind: kind, Properties: processorStoreProperties, Types: storedTypes(key, value)}, o, store)
}

// KeyValueStore is a store of a [Processor], ordered by the bytes of the keys. Each task has its
// own part, with the keys of its partition. Processors that declare the same store share it and run
// in the same tasks. Writes stay in a cache until the commit and belong to it. After a restart the
// store is restored from its changelog. A rescale needs [KeyValueStore.SameKeys].
//
//	visits := topology.NewKeyValueStore("visits", serde.String, serde.Int64)
type KeyValueStore[K, V any] struct {
	processorStore[K, V]
	run processor.KeyValueStore[K, V]
}

// NewKeyValueStore returns a store. Its changelog is <app>-<name>-changelog. A nil serde means the default one.
func NewKeyValueStore[K, V any](name string, key Serde[K], value Serde[V], opts ...TableOption) *KeyValueStore[K, V] {
	o := collect(opts)
	key = serdeOf[K](key)
	value = o.migrated(serdeOf[V](value)).(Serde[V])
	return &KeyValueStore[K, V]{
		processorStore[K, V]{state.Spec{Name: name}, key, value, *o}, processor.KeyValueStore[K, V]{Name: name, Key: key, Value: value},
	}
}

func (s *KeyValueStore[K, V]) declare(t *Topology) int { return s.declareStore(t, s) }

func (s *KeyValueStore[K, V]) runtime() processor.Store { return &s.run }

// Get returns the value of a key. If you change a value in place, Put it afterwards.
func (s *KeyValueStore[K, V]) Get(c *ProcessorContext, key K) (value V, found bool, err error) {
	return s.run.Get(&c.run, key)
}

// Put sets the value of a key. The store keeps the value. A null value removes the key.
func (s *KeyValueStore[K, V]) Put(c *ProcessorContext, key K, value V) error {
	if err := s.checkKey(c, key); err != nil {
		return err
	}
	return s.run.Put(&c.run, key, value, false)
}

// Delete removes a key.
func (s *KeyValueStore[K, V]) Delete(c *ProcessorContext, key K) error {
	var none V
	return s.run.Put(&c.run, key, none, true)
}

// Scan calls f for all keys, in the order of their bytes, until f returns false. f can change the
// store. Scan may or may not see keys that f adds.
func (s *KeyValueStore[K, V]) Scan(c *ProcessorContext, f func(K, V) bool) error {
	return s.run.Scan(&c.run, f)
}

// Range is [KeyValueStore.Scan] for the keys from from to to, both included, in the order of their bytes.
func (s *KeyValueStore[K, V]) Range(c *ProcessorContext, from, to K, f func(K, V) bool) error {
	return s.run.Range(&c.run, from, to, f)
}

// VersionedValue is a value that a key had for some time.
type VersionedValue[V any] struct {
	Value V
	// From is the time, in UTC, from which the key had the value.
	From time.Time
	// To is the time, in UTC, at which the value changed or was removed. It is the zero time for
	// the latest version.
	To time.Time
}

// VersionedStore is a store of a [Processor] that keeps the value of each key by time (KIP-889).
// Otherwise it works like a [KeyValueStore].
//
// Times are in whole milliseconds since 1970. The time of the store is the greatest time of a Put
// or Delete. The store keeps the versions that were valid since this time minus its history.
type VersionedStore[K, V any] struct {
	processorStore[K, V]
	run processor.VersionedStore[K, V]
}

// NewVersionedStore returns a store with a history, which must be whole milliseconds. Its changelog
// is <app>-<name>-changelog.
func NewVersionedStore[K, V any](name string, key Serde[K], value Serde[V], history time.Duration, opts ...StoreOption) *VersionedStore[K, V] {
	o := collect(opts)
	key = serdeOf[K](key)
	value = o.migrated(serdeOf[V](value)).(Serde[V])
	return &VersionedStore[K, V]{
		processorStore[K, V]{state.Spec{Name: name, Kind: state.Versioned, Retention: history}, key, value, *o},
		processor.VersionedStore[K, V]{Name: name, Key: key, Value: value},
	}
}

func (s *VersionedStore[K, V]) declare(t *Topology) int { return s.declareStore(t, s) }

func (s *VersionedStore[K, V]) runtime() processor.Store { return &s.run }

// Put sets the value of a key from a time until its next version. It replaces a version with the
// same time. A null value is a Delete. stored is false if the time is before the history of the
// store. Then Put does nothing.
func (s *VersionedStore[K, V]) Put(c *ProcessorContext, key K, value V, at time.Time) (stored bool, err error) {
	if err := s.checkKey(c, key); err != nil {
		return false, err
	}
	return s.run.Put(&c.run, key, value, false, at)
}

// Delete removes the value of a key from a time until its next version. stored is false if the time
// is before the history of the store.
func (s *VersionedStore[K, V]) Delete(c *ProcessorContext, key K, at time.Time) (stored bool, err error) {
	var none V
	return s.run.Put(&c.run, key, none, true, at)
}

// Get returns the latest version of a key. found is false if the key has no value.
func (s *VersionedStore[K, V]) Get(c *ProcessorContext, key K) (version VersionedValue[V], found bool, err error) {
	return s.get(c, key, stores.Latest)
}

// GetAsOf returns the version of a key that was valid at a time. found is false if the key had no
// value. For a time before the history of the store, GetAsOf finds only versions that are still the
// latest.
func (s *VersionedStore[K, V]) GetAsOf(c *ProcessorContext, key K, at time.Time) (version VersionedValue[V], found bool, err error) {
	return s.get(c, key, at.UnixMilli())
}

func (s *VersionedStore[K, V]) get(c *ProcessorContext, key K, at int64) (version VersionedValue[V], found bool, err error) {
	version.Value, version.From, version.To, found, err = s.run.Get(&c.run, key, at)
	return version, found, err
}

// Versions calls f for the versions of a key that were valid between from and to, both included,
// until f returns false. The newest version comes first. Versions that ended before the history of
// the store are left out. f can change the store. Versions may or may not see versions that f adds.
func (s *VersionedStore[K, V]) Versions(c *ProcessorContext, key K, from, to time.Time, f func(VersionedValue[V]) bool) error {
	return s.run.Versions(&c.run, key, from, to, func(value V, from, to time.Time) bool { return f(VersionedValue[V]{value, from, to}) })
}
