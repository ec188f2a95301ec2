package pass

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// trackHandovers decides which sinks pass time on to other apps. These sinks need watermarks and each record's turn.
//
// A table update that coalesces all changes in a commit has no turn, so its sink can't pass time on. Neither can any
// other sink that writes the same topic, because a watermark must hold for every record in the topic.
func trackHandovers(g *graph.Graph) []Problem {
	without := map[string]bool{}
	skipsUpdates := SkipsUpdates(g)
	for _, n := range g.Nodes {
		writesTopic := n.Role == prop.Sink && n.Calls == prop.NoCalls
		if writesTopic && (!n.Handover || skipsUpdates(n)) {
			without[n.Topic] = true
		}
	}
	sequences := newSequences(g)
	sortsByTimestamp := sortsByTimestamp(g)
	leads := map[int]bool{}
	for _, n := range slices.Backward(g.Order()) {
		if n.Role == prop.Sink {
			n.Handover = n.Handover && !without[n.Topic]
			leads[n.ID] = n.Handover
			if n.Handover {
				n.InSequence, n.AsArrived = sequences.followsState(n)
			}
			n.ByTimestamp = n.Handover && sortsByTimestamp(n)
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

// sortsByTimestamp returns a function that reports whether each key's results from a node can be sorted by timestamp without
// changing their meaning. This holds for independent events, and for the updates of an aggregate, whose timestamps never decrease.
func sortsByTimestamp(g *graph.Graph) func(*graph.Node) bool {
	return walk.Memo(func(n *graph.Node, sorts func(*graph.Node) bool) bool {
		switch {
		case n.Windows != nil, n.Holds == prop.HoldsUnmatched, n.Emits == prop.Rows && n.Past == prop.AllPast:
			return true
		case n.State == prop.FromInputs && n.Holds != prop.HoldsUpdates, n.Emits == prop.Rows && len(n.Tables) > 1:
			return false
		}
		return !slices.ContainsFunc(n.Senders(), func(id int) bool { return !sorts(g.Nodes[id]) })
	})
}

// Meeting returns the sources whose records reach an ordered operator together with another source's records. That other
// source must not be loaded first. See plan.Source.Meets.
func Meeting(g *graph.Graph) map[int]bool {
	const enough = 2 // a source and another one
	order := g.Order()
	live := make([][]int, len(g.Nodes)) // some of the sources at or upstream of each node that aren't loaded first
	for _, n := range order {
		if n.Role == prop.Source && !n.LoadFirst {
			live[n.ID] = []int{n.ID}
		}
		for _, input := range n.Inputs {
			for _, source := range live[input] {
				if len(live[n.ID]) < enough && !slices.Contains(live[n.ID], source) {
					live[n.ID] = append(live[n.ID], source)
				}
			}
		}
	}
	meeting := map[int]bool{}
	most := make([]int, len(g.Nodes)) // the most of these sources at any ordered operator downstream
	for _, n := range slices.Backward(order) {
		if n.Ordered {
			most[n.ID] = max(most[n.ID], len(live[n.ID]))
		}
		for _, input := range n.Inputs {
			most[input] = max(most[input], most[n.ID])
		}
		if n.Role == prop.Source && most[n.ID] > len(live[n.ID]) {
			meeting[n.ID] = true
		}
	}
	return meeting
}

// SkipsUpdates returns a function that reports whether a node writes a table, and may leave out updates that a later one replaces.
func SkipsUpdates(g *graph.Graph) func(*graph.Node) bool {
	coalesces := walk.Memo(func(id int, of func(int) bool) bool {
		table := g.Nodes[id]
		if table.Store == nil {
			return slices.ContainsFunc(table.Flows(), of)
		}
		return !table.Final() && !table.Eager
	})
	return func(n *graph.Node) bool {
		return n.Role == prop.Sink && g.Nodes[n.Inputs[0]].SkipsUpdates && slices.ContainsFunc(n.Inputs, coalesces)
	}
}
