package run

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// hasHeadStart reports whether a node writes to a store that is ahead of the task's input. Such a store already
// includes the records marked with [plan.Stamp.InHeadStart], so the node must skip them.
//
// If the store belongs to an aggregation with a combiner, the combiner must skip the records, because they can't be
// removed from a partial aggregate later.
func (i *Instance) hasHeadStart(n *graph.Node) bool {
	deployment := i.Time.deployment
	switch {
	case deployment == nil:
		return false
	case n.Combined:
		return i.hasHeadStart(i.Graph.Nodes[n.Aggregation])
	case n.Store != nil:
		return slices.Contains(deployment.HeadStart.Stores, n.Store.Name)
	}
	return slices.ContainsFunc(n.Inputs, func(id int) bool { // a processor has its stores among its inputs
		input := i.Graph.Nodes[id]
		return input.Role == prop.Store && i.hasHeadStart(input)
	})
}
