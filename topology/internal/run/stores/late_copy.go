package stores

import (
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// This file keeps a join of tables right if it looks up the copy of a table.
//
// Such a join gets each change through two topics: first the copy gets the row, and then the join gets the update. A record that is
// out of order has no turn to wait for, so the update can come first. If the other table changes between the two, the join finds the
// old row in the copy, and nothing would ever correct that result. So a copy that gets a record after its turn lets the join compute that key again.

// OnLateCopy makes the copies that a node looks up, also through tables without a store, call f when they get a row out of order.
func OnLateCopy[K any](i *run.Instance, n *graph.Node, f func(key K, timestamp int64) error) {
	for _, id := range n.Tables {
		switch table := i.Graph.Nodes[id]; {
		case table.CopyOf != "":
			i.LateCopies[id] = append(i.LateCopies[id], f)
		case table.Store == nil:
			OnLateCopy(i, table, f)
		}
	}
}

// CheckLateCopy calls the functions of [OnLateCopy] for a table if the current record is out of order.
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
