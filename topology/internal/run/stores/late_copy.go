package stores

import (
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// This file keeps a table-table join correct when it looks up a copy of a table.
//
// Such a join receives each change through two topics: first the copy gets the row, and then the join gets the
// update. But an out-of-order record isn't held for its turn, so the update can arrive first. If the other table
// changes in between, the join finds the old row in the copy, and nothing would ever correct the result. So whenever
// a copy receives a record out of order, it makes the join recompute that key.

// OnLateCopy registers f to be called when a table copy receives a row out of order. It covers all copies that n
// looks up, directly or through derived tables.
func OnLateCopy[K any](i *run.Instance, n *graph.Node, f func(key K, timestamp int64) error) {
	for _, table := range i.Graph.StoredTables(n) {
		if table.CopyOf != "" {
			i.LateCopies[table.ID] = append(i.LateCopies[table.ID], f)
		}
	}
}

// CheckLateCopy runs a table's [OnLateCopy] callbacks if the current record is out of order.
func CheckLateCopy[K any](i *run.Instance, table *graph.Node, key K, timestamp int64) error {
	if table.CopyOf == "" {
		return nil
	}
	if _, outOfOrder := i.Time.BehindLatest(); !outOfOrder {
		return nil
	}
	for _, f := range i.LateCopies[table.ID] {
		if err := f.(func(K, int64) error)(key, timestamp); err != nil {
			return err
		}
	}
	return nil
}
