package topology

import (
	"fmt"

	"github.com/leatlog/leat/internal/engine/statekey"
)

// Queryable is state that you can query in a running app: a [Table], [WindowedTable], [KeyValueStore] or [VersionedStore].
//
// The results of Filter, MapValues and MapRows are computed from the original table's store on each query. Querying a
// suppressed table, or any other table without a store, returns an error.
type Queryable[K, V any] interface {
	// rows returns the store's statekey.Rows[K, V], or an error if there is no store to query.
	rows() (any, error)
	// rowTypes is never called. It lets the compiler infer and check K and V.
	rowTypes(K, V)
}

func (*Table[K, V]) rowTypes(K, V)                      {}
func (*WindowedTable[K, V]) rowTypes(WindowedKey[K], V) {}
func (*processorStore[K, V]) rowTypes(K, V)             {}

func (t *Table[K, V]) rows() (any, error) { return rowsOf[K, V](t.table) }

func (t *WindowedTable[K, V]) rows() (any, error) {
	return rowsOf[WindowedKey[K], V](t.table)
}

//go:noinline
func rowsOf[K, V any](t table) (statekey.Rows[K, V], error) {
	if err := t.whyNotQueryable(); err != nil {
		return statekey.Rows[K, V]{}, err
	}
	if t.computed != nil {
		return t.computed.(func() (statekey.Rows[K, V], error))()
	}
	return statekey.NewRows(*t.out.t.graph.Nodes[t.out.node].Store, t.out.key.(Serde[K]), t.out.value.(Serde[V])), nil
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

func (d *processorStore[K, V]) rows() (any, error) {
	spec := d.spec
	if d.options.formerly != nil {
		spec.Name = *d.options.formerly
	}
	return statekey.NewRows(spec, d.key, d.value), nil
}
