package topology

import (
	"fmt"

	"github.com/leatlog/leat/internal/engine/statekey"
)

// Queryable is what a running app can be asked about: a [Table], [WindowedTable], [KeyValueStore], [VersionedStore] or [EncodedStore].
type Queryable[K, V any] interface {
	// Rows describes the rows of the store for package stream. It returns an error if there is no
	// store to query.
	Rows() (Rows[K, V], error)
}

// Rows describes the rows of a store. Only package stream can read it.
type Rows[K, V any] struct{ sealedRows[K, V] }

// sealedRows gives the embedded field a name that is not exported.
type sealedRows[K, V any] = statekey.Rows[K, V]

// Rows implements [Queryable]. A table of [Table.Filter], [Table.MapValues] or [Table.MapRows] is read from the store of
// the original table. Suppressed tables, and computed tables of other operators, cannot be queried.
func (t *Table[K, V]) Rows() (Rows[K, V], error) { return rowsOf[K, V](t.table) }

// Rows implements [Queryable], like [Table.Rows].
func (t *WindowedTable[K, V]) Rows() (Rows[WindowedKey[K], V], error) {
	return rowsOf[WindowedKey[K], V](t.table)
}

//go:noinline
func rowsOf[K, V any](t table) (Rows[K, V], error) {
	if err := t.whyNotQueryable(); err != nil {
		return Rows[K, V]{}, err
	}
	if t.computed != nil {
		return t.computed.(func() (Rows[K, V], error))()
	}
	return Rows[K, V]{statekey.NewRows(*t.out.t.graph.Nodes[t.out.node].Store, t.out.key.(Serde[K]), t.out.value.(Serde[V]))}, nil
}

func (t table) whyNotQueryable() error {
	switch {
	case t.suppressed:
		return fmt.Errorf("topology: table %q holds updates back and cannot be queried: query the table before Suppress", t.out.name())
	case !t.hasStore && t.computed == nil:
		return fmt.Errorf("topology: table %q has no store and cannot be queried: write it to a topic and read that with ToTable, or query the tables it is computed from", t.out.name())
	}
	return nil
}

// Rows implements [Queryable].
func (d *processorStore[K, V]) Rows() (Rows[K, V], error) {
	spec := d.spec
	if d.options.formerly != nil {
		spec.Name = *d.options.formerly
	}
	return Rows[K, V]{statekey.NewRows(spec, d.key, d.value)}, nil
}
