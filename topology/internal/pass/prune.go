package pass

import (
	"slices"

	"github.com/leatlog/leat/topology/internal/graph"
)

// Prune returns a copy of a compiled graph with only some of its nodes. If keeps accepts a node, it must also accept the
// node's inputs.
//
// Compiling the smaller program from scratch could give it different stages, and so different stores. Prune keeps the
// compiler's decisions, and only divides the nodes into sub-topologies again.
func Prune(compiled *graph.Graph, keeps func(*graph.Node) bool) *graph.Graph {
	g := compiled.Clone()
	isRemoved := func(id int) bool { return !keeps(g.Nodes[id]) }
	for _, n := range g.Nodes {
		n.Leaders = slices.DeleteFunc(slices.Clone(n.Leaders), isRemoved)
		if isRemoved(n.ID) {
			n.MergedInto = n.ID
		}
	}
	g.SubTopologies = nil
	// These passes have found no problems in the whole graph, so they will find none in a part of it.
	split(g)
	placeStores(g)
	checkCopartitioning(g)
	return g
}
