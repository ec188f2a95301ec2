package pass

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// trackHandovers decides which sinks pass time on to other apps. These sinks need watermarks and each record's turn.
//
// A table update that coalesces all changes in a commit has no turn, so its sink can't pass time on. Neither can any
// other sink that writes the same topic, because a watermark must hold for every record in the topic.
func trackHandovers(g *graph.Graph) []Problem {
	without := map[string]bool{}
	for _, n := range g.Nodes {
		writesTopic := n.Role == prop.Sink && n.Calls == prop.NoCalls
		if writesTopic && (!n.Handover || SkipsUpdates(g, n)) {
			without[n.Topic] = true
		}
	}
	paces := pacesOf(g)
	leads := map[int]bool{}
	for _, n := range slices.Backward(g.Order()) {
		if n.Role == prop.Sink {
			n.Handover = n.Handover && !without[n.Topic]
			leads[n.ID] = n.Handover
			if n.Handover {
				n.InSequence, n.AsArrived = followsState(g, n, paces)
			}
			n.ByTimestamp = n.Handover && sortsByTimestamp(g, n)
		}
		if leads[n.ID] {
			n.TimedForOthers = !n.Timed
			n.Timed = true
			for _, input := range n.Senders() {
				leads[input] = true
			}
		}
	}
	return nil
}

// sortsByTimestamp reports whether each key's results from a node can be sorted by timestamp without changing their
// meaning. This holds for independent events, and for the updates of an aggregate, whose timestamps never decrease.
func sortsByTimestamp(g *graph.Graph, n *graph.Node) bool {
	switch {
	case n.Windows != nil, n.Holds == prop.HoldsUnmatched, n.Emits == prop.Rows && n.Past == prop.AllPast:
		return true
	case n.State == prop.FromInputs && n.Holds != prop.HoldsUpdates, n.Emits == prop.Rows && len(n.Tables) > 1:
		return false
	}
	return !slices.ContainsFunc(n.Senders(), func(id int) bool { return !sortsByTimestamp(g, g.Nodes[id]) })
}

// Meets reports whether a source's records reach an ordered operator together with another source's records. See
// plan.Source.Meets.
func Meets(g *graph.Graph, source *graph.Node) bool {
	own, other := map[int]bool{source.ID: true}, map[int]bool{}
	for _, n := range g.Order() {
		other[n.ID] = n.Role == prop.Source && n != source && !n.LoadFirst
		for _, input := range n.Inputs {
			own[n.ID] = own[n.ID] || own[input]
			other[n.ID] = other[n.ID] || other[input]
		}
		if n.Ordered && own[n.ID] && other[n.ID] {
			return source.Role == prop.Source
		}
	}
	return false
}

// IsWritten reports whether the program itself writes the topic of a source.
func IsWritten(g *graph.Graph, source *graph.Node) bool {
	return slices.ContainsFunc(g.Nodes, func(sink *graph.Node) bool { return feeds(sink, source) })
}

// SkipsUpdates reports whether a node writes a table, and may leave out updates that a later one replaces.
func SkipsUpdates(g *graph.Graph, n *graph.Node) bool {
	if n.Role != prop.Sink || !g.Nodes[n.Inputs[0]].SkipsUpdates {
		return false
	}
	for next := slices.Clone(n.Inputs); len(next) > 0; next = next[1:] {
		switch table := g.Nodes[next[0]]; {
		case table.Store == nil:
			next = append(next, table.Flows()...)
		case !table.Final() && !table.Eager:
			return true
		}
	}
	return false
}
