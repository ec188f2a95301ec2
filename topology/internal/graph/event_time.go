package graph

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
)

// EventTimes maps turn time (see plan.Turn) to the event time up to which a node's input is complete. It is not safe for
// concurrent use, and neither are the functions that it returns.
//
// Some operators emit results after their event time has passed: a window closes only after its grace period, and a
// record may wait for a join partner. Downstream operators must not treat these results as late, so their event time
// lags. The mapping is monotonic and depends only on the program and on its former lags, so every task in every run
// closes a given window at the same turn.
type EventTimes struct {
	g        *Graph
	formerOf func(*Node) plan.FormerLag
	// ofResults returns the lag of a node's results, or nil if they don't lag.
	ofResults func(id int) *lag
	// question numbers the evaluations. It advances whenever a caller asks about another turn.
	question, turn int64
}

// lag describes how far some records can be behind. Their event time is the least that any path gives.
type lag struct {
	// waitMS is the longest wait on the paths without windows.
	waitMS int64
	// windows lists the nearest operators with windows upstream, each with the longest wait on the paths from there. A
	// longer wait gives an earlier time, so the other paths don't matter.
	windows []waitAfter
}

type waitAfter struct {
	windows *windowLag
	ms      int64
}

// windowLag is the lag of an operator whose results are behind by more than a fixed wait, or whose wait a deploy has shortened.
type windowLag struct {
	node   *Node
	former plan.FormerLag
	input  *lag
	// answers holds the results during one question, because many paths can lead to this operator.
	question int64
	answers  []eventTimeAt
}

type eventTimeAt struct{ turn, eventTime int64 }

// EventTimes returns the event times of a graph whose operators have the given former lags.
func (g *Graph) EventTimes(formerOf func(*Node) plan.FormerLag) *EventTimes {
	e := &EventTimes{g: g, formerOf: formerOf}
	e.ofResults = walk.Memo(func(id int, _ func(int) *lag) *lag { return e.lagOfResults(g.Nodes[id]) })
	return e
}

// Of returns the mapping for a node. It returns nil if the two times are always equal.
func (e *EventTimes) Of(id int) func(turn int64) int64 {
	l := e.lagOfInput(id)
	if l == nil {
		return nil
	}
	return func(turn int64) int64 {
		if turn != e.turn {
			e.turn = turn
			e.question++
		}
		return l.at(turn, e.question)
	}
}

func (e *EventTimes) lagOfResults(n *Node) *lag {
	if n.Holds == prop.HoldsRecords { // a delay restamps each record with its release time
		return nil
	}
	input := e.lagOfInput(n.ID)
	former := e.formerOf(n)
	switch {
	case n.Behind != nil || former.MS > 0:
		return &lag{windows: []waitAfter{{windows: &windowLag{node: n, former: former, input: input}}}}
	case n.Wait <= 0:
		return input
	}
	wait := n.Wait.Milliseconds()
	longer := &lag{waitMS: wait}
	if input != nil {
		longer.waitMS += input.waitMS
		for _, w := range input.windows {
			longer.windows = append(longer.windows, waitAfter{w.windows, w.ms + wait})
		}
	}
	return longer
}

func (e *EventTimes) lagOfInput(id int) *lag {
	var lags []*lag
	for _, input := range e.g.TimeInputs(id) {
		if l := e.ofResults(input); l != nil {
			lags = append(lags, l)
		}
	}
	lags = slices.Compact(lags)
	switch len(lags) {
	case 0:
		return nil
	case 1:
		return lags[0]
	}
	all := &lag{}
	positions := map[*windowLag]int{}
	for _, l := range lags {
		all.waitMS = max(all.waitMS, l.waitMS)
		for _, w := range l.windows {
			if at, isListed := positions[w.windows]; isListed {
				all.windows[at].ms = max(all.windows[at].ms, w.ms)
				continue
			}
			positions[w.windows] = len(all.windows)
			all.windows = append(all.windows, w)
		}
	}
	return all
}

// TimeInputs returns the upstream nodes that determine the event times of a node's records.
func (g *Graph) TimeInputs(id int) []int {
	switch n := g.Nodes[id]; {
	case n.Role == prop.LateOutput:
		return g.TimeInputs(n.Inputs[0])
	case n.Enriches:
		return []int{n.Inputs[0]}
	default:
		return n.Senders()
	}
}

func (l *lag) at(turn, question int64) int64 {
	least := turn - l.waitMS
	for _, w := range l.windows {
		least = min(least, w.windows.at(turn-w.ms, question))
	}
	return max(plan.NoTime, least)
}

// LostLagMS returns by how much deploys have shortened the lag of the node's results.
func (n *Node) LostLagMS(former plan.FormerLag) int64 {
	if n.Windows == nil {
		return max(0, former.MS-n.Wait.Milliseconds())
	}
	return max(0, former.MS-n.Windows.LagMS(string(n.Kind)))
}

// at adds the operator's own lag to its input's.
func (w *windowLag) at(turn, question int64) int64 {
	if w.question != question {
		w.question = question
		w.answers = w.answers[:0]
	}
	for _, answer := range w.answers {
		if answer.turn == turn {
			return answer.eventTime
		}
	}
	n := w.node
	var lost int64
	if turn <= w.former.Until {
		lost = n.LostLagMS(w.former)
	}
	wait, behind := n.Wait.Milliseconds(), lost
	if n.Windows == nil { // a wait counts in turn time, and a grace period in the input's event time
		wait, behind = wait+lost, 0
	}
	now := turn - wait
	if w.input != nil {
		now = w.input.at(now, question)
	}
	now -= behind
	if n.Behind != nil {
		now = n.Behind(now)
	}
	w.answers = append(w.answers, eventTimeAt{turn, now})
	return now
}
