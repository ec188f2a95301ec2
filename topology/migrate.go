package topology

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// Migrate converts an operator's stored values after their type has changed. Without it, a deploy rebuilds the store if you
// add, remove, rename or retype a field, and is refused if the input for that is gone. Keep a copy of the previous type:
//
//	type statsV1 struct{ Count int64 }
//	type Stats struct{ Flights int64 }
//
//	byDest.Aggregate("stats", Stats.Add, topology.Migrate(2, func(old statsV1) Stats { return Stats{Flights: old.Count} }))
//
// version is that of New. Values that were written without any migration have version 1, so the first migration has version 2, and
// the last possible one 255. For the next change, add another Migrate with the next number, whose Old is the New of this one. Old
// and New can be the same type, for example to convert a unit.
//
// The option applies to the store or internal topic of this operator. Pass it to each operator that stores the type, including
// repartitions, timers and the stores of processors. It does not apply to keys, or to the topics of [NewTopic].
//
// A value is converted when it is read, and stored with the new version when it is next written. So the app starts without a
// pause, and a migration emits no updates. A row that is never written again keeps its version, so leave the option in the program.
// f can be called many times for one row, also by queries on other goroutines. It must give the same result each time, and must not
// return nil. If it panics, the stored value counts as one that cannot be decoded.
//
// Each stored value grows by 9 bytes. The old values are decoded with the default serde of Old, see [MigrateFrom].
func Migrate[Old, New any](version int, f func(Old) New) SerdeOption {
	return MigrateFrom(version, nil, f)
}

// MigrateFrom is [Migrate] for values that another serde has written than the default one of Old. You can also use it to change
// only the serde.
func MigrateFrom[Old, New any](version int, old Serde[Old], f func(Old) New) SerdeOption {
	m := stores.NewMigration(version, serdeOf[Old](old), f)
	if f == nil {
		m = nil
	}
	return option(func(o *options) { o.migrations = append(o.migrations, m) })
}

// migrated returns the serde with which an operator stores values, with those of its migrations that lead to their type.
func (o *options) migrated(values run.Format) run.Format {
	return stores.Migrated(values, slices.DeleteFunc(slices.Clone(o.migrations), func(m *stores.Migration) bool { return m == nil }))
}

// checkMigrations adds a mistake for each migration of an operator that none of its serdes can use.
func (t *Topology) checkMigrations(operator string, o *options, values ...run.Format) {
	var used []*stores.Migration
	for _, s := range values {
		used = append(used, stores.Migrations(s)...)
	}
	for _, m := range o.migrations {
		switch {
		case m == nil:
			t.mistake(operator, "the function of Migrate is nil")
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

// types describes the records of a flow that an operator stores.
func (s flow) types() []plan.StoredType { return storedTypes(s.key, s.value) }
