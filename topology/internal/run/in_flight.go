package run

import (
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// rebuiltIn returns the generation that adopted a node's rebuilt store, or 0. Such a store can be ahead of the task's
// input, so the node must skip the records for which [Instance.isIncluded] is true.
//
// If the store belongs to an aggregation with a combiner, the combiner must skip the records, because they can't be
// removed from a partial aggregate later.
func (i *Instance) rebuiltIn(n *graph.Node) (generation int64) {
	switch {
	case n.Combined:
		return i.rebuiltIn(i.Graph.Nodes[n.Aggregation])
	case n.Store != nil:
		return i.Time.deployment.RebuiltIn[n.Store.Name]
	}
	for _, id := range n.Inputs { // a processor has its stores among its inputs
		if input := i.Graph.Nodes[id]; input.Role == prop.Store {
			generation = max(generation, i.rebuiltIn(input))
		}
	}
	return generation
}

// isIncluded reports whether a store that was rebuilt in a generation already includes the current record.
func (i *Instance) isIncluded(generation int64) bool {
	return i.Stamp.RebuiltIn != 0 && i.Stamp.RebuiltIn <= generation
}

// feedsLaterRebuild reports whether a node is a table, and a store downstream was rebuilt without it.
func (i *Instance) feedsLaterRebuild(table *graph.Node) bool {
	if table.Store == nil || table.Emits != prop.Rows || len(i.Time.deployment.RebuiltIn) == 0 {
		return false
	}
	return i.latestRebuild(table) > i.rebuiltIn(table)
}

// newLatestRebuild returns a function that finds the greatest [Instance.rebuiltIn] at or downstream of a node.
func (i *Instance) newLatestRebuild() func(*graph.Node) int64 {
	return walk.Memo(func(n *graph.Node, of func(*graph.Node) int64) int64 {
		latest := i.rebuiltIn(n)
		for _, receiver := range i.Graph.Receivers(n.ID) {
			latest = max(latest, of(receiver))
		}
		return latest
	})
}

// asNewUpdate makes all downstream stores accept a table's updates, even if a record in flight caused them. A kept table
// lacked that record at the cutover, so the tables that were refilled from its rows lack the record too. A deploy that would
// replay the downstream tables from the input is refused until the record is processed.
func (i *Instance) asNewUpdate(to func(AnyRecord) error) func(AnyRecord) error {
	return func(r AnyRecord) error {
		rebuiltIn := i.Stamp.RebuiltIn
		i.Stamp.RebuiltIn = 0
		err := to(r)
		i.Stamp.RebuiltIn = rebuiltIn
		return err
	}
}
