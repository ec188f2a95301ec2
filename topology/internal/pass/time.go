package pass

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// rank assigns each declared node a rank, which breaks ties between records and timers with the same time. Sources
// that feed the table side of more lookups come first, so that an order sees a price set in the same millisecond.
// Timers come after all sources.
func rank(g *graph.Graph) []Problem {
	depth := map[int]int{}
	var sources []*graph.Node
	for _, n := range slices.Backward(g.Order()) {
		for port, input := range n.Inputs {
			depth[input] = max(depth[input], depth[n.ID])
			if n.Enriches && port > 0 {
				depth[input] = max(depth[input], depth[n.ID]+1)
			}
		}
		if n.Role == prop.Source {
			sources = append(sources, n)
		}
	}
	for _, n := range g.Nodes {
		n.Rank = int32(len(sources) + n.ID)
		if n.Role == prop.Store { // expire rows last, so that processor timers in the same millisecond still see them
			n.Rank = plan.LastRank
		}
	}
	slices.SortFunc(sources, func(a, b *graph.Node) int {
		return cmp.Or(cmp.Compare(depth[b.ID], depth[a.ID]), cmp.Compare(a.ID, b.ID))
	})
	for rank, n := range sources {
		n.Rank = int32(rank)
	}
	return nil
}

// findOrdered sets Ordered and Eager. It never clears Ordered.
//
// A count's final rows don't depend on input order, but its individual updates do, and so does the row that a lookup
// finds. The need for order therefore propagates upstream from every operator that observes updates or performs
// lookups.
//
// This applies even to a table that has opted out of ordering, if its updates go to an ordered operator. That
// operator sorts the updates by turn. Had the table applied them in a different order, the sorted sequence could end
// with a stale row. The ordered operator has to wait for the same inputs anyway.
func findOrdered(g *graph.Graph) {
	seen, lookedUp := map[int]bool{}, map[int]bool{} // tables whose updates are observed, and tables with ordered lookups
	sorted := map[int]bool{}                         // the nodes whose results reach an ordered operator
	for _, n := range slices.Backward(g.Order()) {
		updates := n.Emits == prop.Rows && seen[n.ID] && !n.Final()
		n.Eager = (updates && n.Store != nil) || n.Holds == prop.HoldsUpdates
		lookupsNeedOrder := n.Emits == prop.Rows && lookedUp[n.ID]
		updatesNeedOrder := updates && (n.Order == prop.AnyOrder || sorted[n.ID])
		n.Ordered = n.Ordered || n.Order == prop.TimeOrder || lookupsNeedOrder || updatesNeedOrder
		sees := !n.SkipsUpdates
		if n.Emits == prop.MappedRows || (n.Emits == prop.Rows && n.Store == nil) {
			sees = seen[n.ID] // n only forwards updates, so they are observed only if n's own are
		}
		for _, input := range n.Flows() {
			seen[input] = seen[input] || sees
			sorted[input] = sorted[input] || n.Ordered || sorted[n.ID]
		}
		for _, table := range n.Tables {
			lookedUp[table] = lookedUp[table] || n.Ordered || lookedUp[n.ID]
		}
	}
}

// trackOrder sets Merged on each topic that feeds an ordered operator in the reading task. It also sets InSequence and InStep.
// Package watermark explains the design.
func trackOrder(g *graph.Graph) (problems []Problem) {
	needed, sorted := map[int]bool{}, map[int]bool{}
	for _, n := range g.Order() {
		sorted[n.ID] = n.Sorts || (n.State != prop.FromInputs && slices.ContainsFunc(n.Senders(), func(id int) bool { return sorted[id] }))
	}
	for _, n := range slices.Backward(g.Order()) {
		inputs := n.Inputs
		switch {
		case n.Role == prop.Source || n.Role == prop.Repartition:
			n.Merged = (needed[n.ID] || sorted[n.ID] || n.Disorder > 0) && !n.Feedback
			continue
		case n.Role == prop.LateOutput:
			inputs = g.Nodes[inputs[0]].Inputs
		}
		for _, input := range inputs {
			needed[input] = needed[input] || n.Ordered || (needed[n.ID] && !n.Final())
		}
	}
	paces := pacesOf(g)
	isUnmerged := func(source int) bool { return !g.Nodes[source].Merged }
	isOutOfStep := func(id int) bool {
		return paceOfInputs(g, g.Nodes[id], paces) != merged || slices.ContainsFunc(g.SourcesOf(id), isUnmerged)
	}
	for _, n := range g.Nodes {
		if n.ReadsClock && n.Role == prop.Store {
			n.InStep = !slices.ContainsFunc(g.Readers(n.ID), isOutOfStep)
		} else if n.ReadsClock {
			n.InStep = !isOutOfStep(n.ID)
		}
		if n.Role == prop.Repartition {
			n.InSequence, n.AsArrived = followsState(g, n, paces)
		}
	}
	for i, s := range g.SubTopologies {
		fed := fedBy(g, i)
		if at := slices.IndexFunc(s.Sources, func(id int) bool { return fed[id] && g.Nodes[id].Merged }); at >= 0 {
			problems = append(problems, sharedStoreProblem(g, &s, g.Nodes[s.Sources[at]]))
		}
	}
	if at := slices.IndexFunc(problems, func(p Problem) bool { return p.Message != waitsForItself }); at >= 0 {
		return problems[at : at+1] // the rest of the cycle would only repeat this problem
	}
	return problems
}

// followsState reports whether the reader of a repartition must keep its records in the order they were written. That
// is necessary if they come from a stateful operator or a table-table join, because swapping two updates would leave
// a stale row. The results are for Node.InSequence and Node.AsArrived.
//
// The exception is an ordered operator whose results are then delayed, for example by a call. They are written out of
// order, so the reader has to sort them.
func followsState(g *graph.Graph, repartition *graph.Node, paces map[int]pace) (inSequence, asArrived bool) {
	inStep, sources := paces[repartition.Inputs[0]] == merged, g.SourcesOf(repartition.ID)
	inOrder := inStep && !slices.ContainsFunc(sources, func(id int) bool { return !g.Nodes[id].Merged && !g.Nodes[id].Feedback })
	for next := slices.Clone(repartition.Inputs); len(next) > 0; next = next[1:] {
		n := g.Nodes[next[0]]
		stateful := n.State == prop.FromInputs || (n.Emits == prop.Rows && len(n.Tables) > 1)
		switch {
		case n.Role == prop.Repartition, n.Final() && !inStep:
		case n.Role == prop.LateOutput:
			next = append(next, g.Nodes[n.Inputs[0]].Inputs...)
		case n.State == prop.FromInputs && n.Order == prop.ArrivalOrder && !n.Ordered:
			return true, true
		case stateful && n.Ordered && inOrder:
			inSequence = true
		default:
			next = append(next, n.Senders()...)
		}
	}
	return inSequence, inSequence && slices.ContainsFunc(sources, func(id int) bool { return g.Nodes[id].Feedback })
}

// sharedStoreProblem describes a sub-topology that would wait for a topic that it feeds. insertStages breaks all such
// cycles, except where processors on both sides of the topic share a store.
func sharedStoreProblem(g *graph.Graph, s *graph.SubTopology, topic *graph.Node) Problem {
	for _, id := range s.Nodes {
		if store, users := g.Nodes[id], g.Readers(id); store.Role == prop.Store && len(users) > 1 {
			return At(g.Nodes[users[len(users)-1]], fmt.Sprintf("it shares the store %q with %q, but one of them gets its records later, through topic %q, "+
				"so the store would depend on timing: give each processor its own store, or give both the option AnyOrder", store.Name, g.Nodes[users[0]].Name, topic.Topic))
		}
	}
	return At(topic, waitsForItself)
}

const waitsForItself = "its tasks would wait for their own results, which is a bug in Leat: report it"

// fedBy returns the sources and repartitions downstream of a sub-topology, including those reached through topics
// that the app both writes and reads.
func fedBy(g *graph.Graph, sub int) map[int]bool {
	fed := map[int]bool{}
	walk.From([]int{sub}, func(sub int) (readers []int) {
		for _, sink := range g.SubTopologies[sub].Sinks {
			for reader, s := range g.SubTopologies {
				for _, source := range s.Sources {
					if sink == source || feeds(g.Nodes[sink], g.Nodes[source]) {
						fed[source] = true
						readers = append(readers, reader)
					}
				}
			}
		}
		return readers
	})
	return fed
}

// feeds reports whether sink writes the topic that source reads. It ignores Feedback sources.
func feeds(sink, source *graph.Node) bool {
	return sink.Role == prop.Sink && sink.Calls == prop.NoCalls && source.Role == prop.Source && sink.Topic == source.Topic && !source.Feedback
}

// trackTime sets Held, Awaited, BeforeIdleWindows and the ranks of repartitions. It also sets Timed and ReadsTurns. Only the
// repartition topics that are Timed get watermarks.
func trackTime(g *graph.Graph) []Problem {
	leastRank := map[int]int32{}
	for _, n := range g.Order() {
		n.HoldsResults = n.Holds == prop.HoldsWindows || (firesTimers(n) && (n.Emits != prop.Rows || n.Eager))
		n.Held = n.Final() || n.HoldsResults
		leastRank[n.ID] = plan.LastRank
		if n.Role == prop.Source {
			leastRank[n.ID] = n.Rank
		}
		for _, input := range n.Senders() {
			n.Held = n.Held || g.Nodes[input].Held
			leastRank[n.ID] = min(leastRank[n.ID], leastRank[input])
		}
		if n.Role == prop.Repartition {
			n.Rank = leastRank[n.ID]
		}
	}
	for _, n := range slices.Backward(g.Order()) {
		n.Timed = n.Timed || n.Merged || n.LoadFirst || n.Time == prop.Watermark || n.Holds == prop.HoldsWindows
		storeFiresTimers := slices.ContainsFunc(n.Inputs, func(id int) bool {
			return g.Nodes[id].Role == prop.Store && firesTimers(g.Nodes[id])
		})
		emitsByTime := n.Holds == prop.HoldsWindows || firesTimers(n) || storeFiresTimers
		n.Awaited = n.Role != prop.Repartition && (n.Awaited || emitsByTime)
		for _, input := range n.Senders() {
			before := g.Nodes[input]
			before.Awaited = before.Awaited || n.Awaited
			before.Timed = before.Timed || n.Timed
			before.ReadsTurns = before.ReadsTurns || n.ReadsTurns
			before.BeforeIdleWindows = before.BeforeIdleWindows || n.BeforeIdleWindows || (n.Windows != nil && n.Clock == prop.ClockWhenIdle)
		}
	}
	return nil
}

// firesTimers reports whether a node acts when event time reaches a deadline, as it does for event-time timers or a
// TTL.
func firesTimers(n *graph.Node) bool {
	return n.Time == prop.EventTimers || (n.Time == prop.TaskTime && !n.TTL.Wall)
}
