package graph

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// EventTime returns how far the input of a node is complete, as a function of the time of turns. It returns nil if that is the
// same time.
//
// Some operators emit results whose event time is before their turn: a window closes only after its grace, and a record can wait
// for a partner. The operators behind them must not take these results for late, so their own event time lags. The function never
// decreases, and depends only on the program. So all tasks and all runs close a window at the same turn.
func (g *Graph) EventTime(id int) func(now int64) int64 {
	var lagging []func(int64) int64
	seen := map[int]bool{}
	for next := g.timeInputs(id); len(next) > 0; next = next[1:] {
		switch n := g.Nodes[next[0]]; {
		case seen[n.ID], n.Holds == prop.HoldsRecords: // a delay gives its records the time of their new turn
		case n.Behind != nil || n.Wait > 0:
			lagging = append(lagging, n.lagOfResults(g.EventTime(n.ID)))
		default:
			next = append(next, g.timeInputs(n.ID)...)
		}
		seen[next[0]] = true
	}
	if len(lagging) == 0 {
		return nil
	}
	return func(now int64) int64 {
		least := now
		for _, of := range lagging {
			least = min(least, of(now))
		}
		return max(plan.NoTime, least)
	}
}

// timeInputs returns the nodes whose event times the records of a node have.
func (g *Graph) timeInputs(id int) []int {
	switch n := g.Nodes[id]; {
	case n.Role == prop.LateOutput:
		return g.timeInputs(n.Inputs[0])
	case n.Enriches:
		return []int{n.Inputs[0]}
	default:
		return slices.Clone(n.Senders())
	}
}

// lagOfResults returns the event time behind a node for that of its input, which can be nil.
func (n *Node) lagOfResults(input func(int64) int64) func(int64) int64 {
	return func(now int64) int64 {
		now -= n.Wait.Milliseconds()
		if input != nil {
			now = input(now)
		}
		if n.Behind != nil {
			return n.Behind(now)
		}
		return now
	}
}
