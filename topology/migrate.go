package topology

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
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
// Migrate(2, f) works like [Version](2), except that the new store is filled from the previous rows instead of the input.
// That happens while the previous program keeps running. Table outputs then receive the rows that have changed, and
// derived tables are recomputed from the converted rows. Old and New may be the same type, for example to convert a unit.
//
// version must follow the operator's current version, which is 1 by default. The maximum is 255. Once the deploy is done
// everywhere, replace the option with Version(2). Don't just delete it after converting a unit: the program would look
// like the previous one, and roll the store back.
//
// The option applies only to this operator. It doesn't apply to keys, or to topics that you declare with [NewTopic]. On a
// repartition or a sink, it converts the records that the previous program has left in the internal topic. A [Permanent]
// store converts its values as it reads them, and so must keep all of its migrations.
//
// f is also called for values that have since been overwritten. It must be deterministic and safe for concurrent use. If
// it panics or returns nil, the deploy fails and the store stays as it was. Old values are decoded with the default serde
// for Old. To use a different serde, see [MigrateFrom].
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
	valid := slices.DeleteFunc(slices.Clone(o.migrations), func(m *stores.Migration) bool { return m == nil })
	return stores.Migrated(values, valid, o.onlyTopic || o.permanent != "")
}

// forTopic marks the options of an operator that has only an internal topic, and returns them.
func (o *options) forTopic() *options {
	o.onlyTopic = true
	return o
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
