package graph

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
)

// EventTime returns a function that maps turn time (see plan.Turn) to the event time up to which a node's input is
// complete. It returns nil if the two times are always equal.
//
// Some operators emit results after their event time has passed: a window closes only after its grace period, and a
// record may wait for a join partner. Downstream operators must not treat these results as late, so their event time
// lags. The function is monotonic and depends only on the program and on its former lags, so every task in every run
// closes a given window at the same turn.
func (g *Graph) EventTime(id int, formerOf func(*Node) plan.FormerLag) func(now int64) int64 {
	var lagging []func(int64) int64
	walk.From(g.timeInputs(id), func(input int) []int {
		n := g.Nodes[input]
		former := formerOf(n)
		switch {
		case n.Holds == prop.HoldsRecords: // a delay restamps each record with its release time
		case n.Behind != nil || n.Wait > 0 || former.MS > 0:
			lagging = append(lagging, n.lagOfResults(g.EventTime(input, formerOf), former))
		default:
			return g.timeInputs(input)
		}
		return nil
	})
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

// timeInputs returns the upstream nodes that determine the event times of a node's records.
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

// lagOfResults adds the node's own lag to its input's event-time function. input is nil if the input doesn't lag.
func (n *Node) lagOfResults(input func(int64) int64, former plan.FormerLag) func(int64) int64 {
	return func(turn int64) int64 {
		now := turn - n.Wait.Milliseconds()
		if input != nil {
			now = input(now)
		}
		if former.MS > 0 && turn <= former.Until {
			now -= max(0, former.MS-n.Windows.LagMS(string(n.Kind)))
		}
		if n.Behind != nil {
			return n.Behind(now)
		}
		return now
	}
}
