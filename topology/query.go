package topology

import (
	"fmt"

	"github.com/leatlog/leat/internal/plan/bridge"
	"github.com/leatlog/leat/internal/plan/statekey"
)

// Queryable is state that you can query in a running app: a [Table], [WindowedTable], [KeyValueStore] or [VersionedStore].
//
// The results of Filter, MapValues and MapRows are computed from the original table's store on each query. Querying a
// suppressed table, or any other table without a store, returns an error.
type Queryable[K, V any] interface {
	rowsHolder[K, V]
}

// rowsOf returns the function that describes a table's rows to a query.
//
//go:noinline
func rowsOf[K, V any](t *table) bridge.Rows[K, V] {
	return func() (statekey.Rows[K, V], error) {
		if err := t.whyNotQueryable(); err != nil {
			return statekey.Rows[K, V]{}, err
		}
		if t.computed != nil {
			return t.computed.(bridge.Rows[K, V])()
		}
		return statekey.NewRows(*t.out.t.graph.Nodes[t.out.node].Store, t.out.key.(Serde[K]), t.out.value.(Serde[V])), nil
	}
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
