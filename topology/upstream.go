package topology

import (
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// upstream answers the questions that a new operator asks about the operators before it. It remembers its answers, which stay
// valid because a declared node never gets other inputs.
type upstream struct {
	// emitsFinalRows reports whether a table emits each row only once, when the row's window closes. A table that maps or
	// filters such rows inherits the property.
	emitsFinalRows func(table int) bool
	// releasesByTheClock reports whether [releasesByTheClock] is true for a node, or for a node upstream.
	releasesByTheClock func(*graph.Node) bool
	// closingWhenIdle finds the nearest node, at or upstream of a node, for which [closesWhenIdle] is true.
	closingWhenIdle func(*graph.Node) (*graph.Node, bool)
	// hasOtherWindows reports whether some of the keys come from an aggregation whose windows don't have the size.
	hasOtherWindows func(keysOfSize) bool
	// canBeLate is [canBeLate] for a node.
	canBeLate func(node int) bool
}

func newUpstream(t *Topology) upstream {
	return upstream{
		emitsFinalRows: walk.Memo(func(table int, of func(int) bool) bool {
			n := t.graph.Nodes[table]
			if n.Emits == prop.MappedRows {
				return of(n.Inputs[0])
			}
			return n.Emits == prop.Rows && n.Final()
		}),
		releasesByTheClock: walk.Reaches(t.graph.SendersOf, releasesByTheClock),
		closingWhenIdle:    walk.Nearest(t.graph.SendersOf, closesWhenIdle),
		hasOtherWindows:    walk.Reaches(t.originsOfKeys, t.makesOtherWindows),
		canBeLate:          walk.Memo(func(node int, of func(int) bool) bool { return canBeLate(&t.graph, node, of) }),
	}
}
