package run

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// hasHeadStart reports whether a node changes a store that already includes the records with [plan.Stamp.InHeadStart].
// A combiner counts as its aggregation, because a partial aggregate no longer shows which records it has.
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
