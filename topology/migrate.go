package topology

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// Migrate converts an operator's stored values after you change their type. Without it, adding, removing, renaming or
// retyping a field makes the next deploy rebuild the store, and the deploy is refused if the input has expired. To
// migrate instead, keep a copy of the previous type:
//
//	type statsV1 struct{ Count int64 }
//	type Stats struct{ Flights int64 }
//
//	byDest.Aggregate("stats", Stats.Add, topology.Migrate(2, func(old statsV1) Stats { return Stats{Flights: old.Count} }))
//
// version numbers the new type. Values start at version 1, so the first migration is version 2. The maximum is 255.
// When the type changes again, keep this option and add a Migrate that converts version 2 to version 3. Old and New
// may be the same type, for example to convert a unit.
//
// The option applies only to this operator's store or internal topic. Pass it to every operator that stores the type,
// including repartitions, timers and processor stores. It doesn't apply to keys, or to topics that you declare with
// [NewTopic].
//
// Migration is lazy: a value is converted when it is read, and stored in the new format when it is next written. The
// app therefore starts immediately and emits no extra updates. Some rows may never be rewritten, so leave the option
// in the program. f may be called many times for the same row, including concurrently by queries. It must be
// deterministic and must not return nil. A panic in f is treated as a decoding error.
//
// Migration adds 9 bytes to each stored value. Old values are decoded with the default serde for Old. To use a
// different serde, see [MigrateFrom].
func Migrate[Old, New any](version int, f func(Old) New) SerdeOption {
	return MigrateFrom(version, nil, f)
}

// MigrateFrom is like [Migrate], but decodes the old values with the given serde. You can also use it to switch
// serdes without changing the type.
func MigrateFrom[Old, New any](version int, old Serde[Old], f func(Old) New) SerdeOption {
	m := stores.NewMigration(version, serdeOf[Old](old), f)
	if f == nil {
		m = nil
	}
	return option(func(o *options) { o.migrations = append(o.migrations, m) })
}

// migrated wraps a value serde with the migrations that lead to its type.
func (o *options) migrated(values run.Format) run.Format {
	return stores.Migrated(values, slices.DeleteFunc(slices.Clone(o.migrations), func(m *stores.Migration) bool { return m == nil }))
}

// checkMigrations reports migrations that are invalid, or that apply to none of the operator's stored types.
func (t *Topology) checkMigrations(operator string, o *options, values ...run.Format) {
	var used []*stores.Migration
	for _, s := range values {
		used = append(used, stores.Migrations(s)...)
	}
	for _, m := range o.migrations {
		switch {
		case m == nil:
			t.mistake(operator, "the function passed to Migrate is nil")
		case m.Version < 2 || m.Version > statekey.MaxTypeVersion:
			t.mistake(operator, "Migrate has version %d: use 2 for the first migration, and count up to at most %d", m.Version, statekey.MaxTypeVersion)
		case !slices.Contains(used, m):
			t.mistake(operator, "Migrate(%d, ...) returns %v, but this operator stores no values of that type, and no Migrate(%d, ...) takes them: "+
				"number the migrations without gaps or repetitions, and let the last one return the stored type", m.Version, m.To, m.Version+1)
		}
	}
}

// storedTypes describes the keys and values of a store or an internal topic for the plan.
func storedTypes(key, value run.Format) []plan.StoredType {
	return append([]plan.StoredType{stores.KeyType("keys", key)}, stores.ValueTypes("values", value)...)
}

// types describes the flow's key and value types for the plan.
func (s flow) types() []plan.StoredType { return storedTypes(s.key, s.value) }
