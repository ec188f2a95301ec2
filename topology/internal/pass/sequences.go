package pass

import (
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// sequences finds the topics whose records must be read in the order they were written. Merged must already be set.
type sequences struct {
	paces map[int]pace
	// getsFeedback reports whether a node's task feeds it from a Feedback source, and getsUnordered whether it does so from
	// another source that the task doesn't merge.
	getsFeedback, getsUnordered func(*graph.Node) bool
	needOf                      func(towardsTopic) sequenceNeed
}

// towardsTopic is a node upstream of a topic. inStep says that the topic's records are written while the task processes
// their causes, and inOrder that the task also merges the sources of those causes.
type towardsTopic struct {
	node            int
	inStep, inOrder bool
}

// sequenceNeed says what the operators upstream of a topic need. A greater value includes the smaller ones.
type sequenceNeed int

const (
	needsNoSequence sequenceNeed = iota
	needsSequence
	needsArrivalOrder
)

func newSequences(g *graph.Graph) sequences {
	return sequences{
		paces:         pacesOf(g),
		getsFeedback:  hasSource(g, func(source *graph.Node) bool { return source.Feedback }),
		getsUnordered: hasSource(g, func(source *graph.Node) bool { return !source.Merged && !source.Feedback }),
		needOf: walk.Memo(func(at towardsTopic, of func(towardsTopic) sequenceNeed) (need sequenceNeed) {
			n := g.Nodes[at.node]
			stateful := n.State == prop.FromInputs || (n.Emits == prop.Rows && len(n.Tables) > 1)
			inputs := n.Senders()
			switch {
			case n.Role == prop.Repartition, n.Final() && !at.inStep:
				return needsNoSequence
			case n.Role == prop.LateOutput:
				inputs = g.Nodes[n.Inputs[0]].Inputs
			case n.State == prop.FromInputs && n.Order == prop.ArrivalOrder && !n.Ordered:
				return needsArrivalOrder
			case stateful && n.Ordered && at.inOrder:
				return needsSequence
			}
			for _, input := range inputs {
				need = max(need, of(towardsTopic{input, at.inStep, at.inOrder}))
			}
			return need
		}),
	}
}

// followsState reports whether the reader of a repartition must keep its records in the order they were written. That
// is necessary if they come from a stateful operator or a table-table join, because swapping two updates would leave
// a stale row. The results are for Node.InSequence and Node.AsArrived.
//
// The exception is an ordered operator whose results are then delayed, for example by a call. They are written out of
// order, so the reader has to sort them.
func (s sequences) followsState(repartition *graph.Node) (inSequence, asArrived bool) {
	input := repartition.Inputs[0]
	inStep := s.paces[input] == merged
	switch s.needOf(towardsTopic{input, inStep, inStep && !s.getsUnordered(repartition)}) {
	case needsArrivalOrder:
		return true, true
	case needsSequence:
		return true, s.getsFeedback(repartition)
	}
	return false, false
}
