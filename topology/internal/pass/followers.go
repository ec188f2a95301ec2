package pass

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// findLeaders determines whose time each source follows while it is idle, and sets Leaders and Leads.
//
// Suppose that sales are counted by the hour, and visits look up the latest count. If sales stop at 12:10, their own
// time never closes that hour. But results must be the same as if one thread read all input in time order, so a visit
// at 13:05 must find the count.
//
// The idle sales source therefore follows the time of the visits source, its leader. A source's leaders are the
// sources whose records wait downstream for its results. It ignores other sources, because an unrelated topic that is
// far ahead would close windows prematurely.
func findLeaders(g *graph.Graph) []Problem {
	for _, n := range g.Order() {
		if !n.Timed || !n.Held {
			continue
		}
		meeting := []int{n.ID}
		if n.Role == prop.Repartition && n.Merged {
			meeting = mergedWith(g, g.Nodes[g.Readers(n.ID)[0]])
		}
		leaders := slices.DeleteFunc(sourcesBefore(g, meeting, true), func(source int) bool { return g.Nodes[source].LoadFirst })
		holders := slices.DeleteFunc(nodesBefore(g, n.Senders(), false), func(id int) bool { return !g.Nodes[id].HoldsResults })
		for _, id := range sourcesBefore(g, holders, false) {
			follower := g.Nodes[id]
			for _, leader := range leaders {
				if leader != id && !slices.Contains(follower.Leaders, leader) {
					follower.Leaders = append(follower.Leaders, leader)
					follower.Timed = true
					g.Nodes[leader].Leads = true
				}
			}
		}
		if n.Role == prop.Repartition && n.Merged {
			for n.Leaders = leaders; len(leaders) > 0; leaders = leaders[1:] {
				g.Nodes[leaders[0]].Leads = true
			}
		}
	}
	return nil
}

// mergedWith returns the sources and repartitions that n's task merges in time order.
func mergedWith(g *graph.Graph, n *graph.Node) []int {
	return slices.DeleteFunc(slices.Clone(g.SubTopologies[n.SubTopology].Sources), func(id int) bool { return !g.Nodes[id].Merged })
}

// nodesBefore returns the given nodes and everything upstream of them. A timer can be fired by any input that its
// task merges, so if byTimers is set, those inputs count as upstream of a node with timers.
func nodesBefore(g *graph.Graph, ids []int, byTimers bool) []int {
	return walk.From(ids, func(id int) []int {
		n := g.Nodes[id]
		if byTimers && firesTimers(n) {
			return slices.Concat(n.Senders(), mergedWith(g, n))
		}
		return n.Senders()
	})
}

// sourcesBefore returns the sources at or upstream of the given nodes. See nodesBefore for byTimers.
func sourcesBefore(g *graph.Graph, ids []int, byTimers bool) []int {
	return slices.DeleteFunc(nodesBefore(g, ids, byTimers), func(id int) bool { return g.Nodes[id].Role != prop.Source })
}
