package topology

import (
	"fmt"

	"github.com/leatlog/leat/internal/app/statekey"
)

// Queryable is the argument of the interactive queries stream.Query, stream.QueryWindows and
// stream.QueryVersions: a [Table], [KeyValueStore] or [VersionedStore].
type Queryable[K, V any] interface {
	// Rows describes the rows of the store for package stream. It returns an error if there is no
	// store to query.
	Rows() (Rows[K, V], error)
}

// Rows describes the rows of a store. Only package stream can read it.
type Rows[K, V any] = statekey.Rows[K, V]

// Rows implements [Queryable]. A table of [Table.Filter] or [MapTable] is read from the store of
// the original table. Suppressed tables, and computed tables of other operators, cannot be queried.
func (table *Table[K, V]) Rows() (Rows[K, V], error) {
	n := table.t.graph.Nodes[table.node]
	switch {
	case table.suppressed:
		return Rows[K, V]{}, fmt.Errorf("topology: table %q holds updates back and cannot be queried: query the table before Suppress", n.Name)
	case table.computed != nil:
		return table.computed()
	case n.Store == nil || table.stored == nil || table.key == nil:
		return Rows[K, V]{}, fmt.Errorf("topology: table %q has no store and cannot be queried: write it to a topic and read that with ToTable, or query the tables it is computed from", n.Name)
	}
	return statekey.NewRows(*n.Store, table.key, table.stored), nil
}

// Rows implements [Queryable].
func (d *processorStore[K, V]) Rows() (Rows[K, V], error) {
	spec := d.spec
	if d.key == nil || d.value == nil {
		return Rows[K, V]{}, fmt.Errorf("topology: store %q needs a serde for keys and one for values", spec.Name)
	}
	if d.options.formerly != nil {
		spec.Name = *d.options.formerly
	}
	return statekey.NewRows(spec, d.key, d.value), nil
}
