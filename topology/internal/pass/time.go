package pass

import (
	"slices"

	"github.com/leatlog/leat/internal/app/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// trackOrder finds the operators that must emit every update, and the inputs that tasks must merge in order. It sets
// Eager, Depth and Merged. Package watermark explains the design.
func trackOrder(g *graph.Graph) []Problem {
	// exact has the nodes whose records must reach an ordered operator one by one. lookedUp has the tables in which an
	// ordered operator looks up rows. The input of such a table must be exact, but not its own updates.
	exact, lookedUp := map[int]bool{}, map[int]bool{}
	for _, id := range slices.Backward(g.Order()) {
		r := g.Nodes[id]
		r.Eager = exact[id] && r.Store != nil && !r.Store.Kind.Expires()
		for port, input := range r.Inputs {
			flows, depth := port < len(r.Flows()), r.Depth
			if r.Order == prop.TimeOrder && (!flows || r.Holds == prop.HoldsUnmatched && port == 1) {
				lookedUp[input], depth = true, depth+1
			}
			lookedUp[input] = lookedUp[input] || lookedUp[id] && r.Store == nil
			exact[input] = exact[input] || flows && (r.Order == prop.TimeOrder || exact[id] || lookedUp[id] && r.Store != nil)
			g.Nodes[input].Depth = max(g.Nodes[input].Depth, depth)
		}
	}
	for i, s := range g.SubTopologies {
		if !slices.ContainsFunc(s.Nodes, func(id int) bool { return needsOrder(g.Nodes[id], exact[id]) }) {
			continue
		}
		fed := fedBy(g, i)
		for _, id := range s.Sources {
			g.Nodes[id].Merged = !fed[id]
		}
	}
	return nil
}

// needsOrder reports whether the results of an operator depend on the order of its input. The single updates of an
// aggregation do, and so do the results of a processor with stores. That matters if they must be exact.
func needsOrder(n *graph.Node, exact bool) bool {
	hasStores := n.Lookups > 0 && len(n.Flows()) > 0
	return n.Order == prop.TimeOrder || n.Eager || exact && hasStores
}

// fedBy returns the sources and repartitions that the output of a sub-topology reaches, also through topics that the app both
// writes and reads.
func fedBy(g *graph.Graph, sub int) map[int]bool {
	fed := map[int]bool{}
	var visit func(sub int)
	visit = func(sub int) {
		for _, sink := range g.SubTopologies[sub].Sinks {
			for reader, s := range g.SubTopologies {
				for _, source := range s.Sources {
					from, to := g.Nodes[sink], g.Nodes[source]
					if !fed[source] && (from == to || from.Role == prop.Sink && to.Role == prop.Source && from.Topic == to.Topic) {
						fed[source] = true
						visit(reader)
					}
				}
			}
		}
	}
	visit(sub)
	return fed
}

// trackTime sets Held. It also sets Timed and Stamped, so that only the repartition topics that need them get watermark records and
// stamps.
func trackTime(g *graph.Graph) []Problem {
	for _, id := range g.Order() {
		n := g.Nodes[id]
		n.Held = n.Final() || n.Time == prop.EventTimers || slices.ContainsFunc(n.Senders(), func(input int) bool { return g.Nodes[input].Held })
	}
	for _, id := range slices.Backward(g.Order()) {
		n := g.Nodes[id]
		n.Timed = n.Timed || n.Merged || n.LoadFirst || n.Time == prop.Watermark
		n.Stamped = n.Stamped || n.Merged && n.Role == prop.Repartition
		for _, input := range n.Senders() {
			before := g.Nodes[input]
			before.Timed, before.Stamped = before.Timed || n.Timed, before.Stamped || n.Stamped
		}
	}
	return nil
}
