package run

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// letterRoute says where a redriven record may go. Every task derives it from the [plan.Letter] in the record's stamp, so
// the route also holds beyond a repartition.
//
// Suppose that orders pass a check, and then feed a total and an output stream:
//
//	orders -> check -> total
//	   |        |----> stream
//	   |----> archive
//
// If an order has failed in the check, it must avoid the archive, which already has it. And if the order failed only when a
// rollback made the total catch up, it must avoid the stream too.
type letterRoute struct {
	letter *plan.Letter
	// upstream holds the failed operator, and all nodes whose records can reach it. operator is graph.None if there is none.
	operator int
	upstream map[int]bool
	// audience holds the stores that await a rollback's letter, and all nodes whose records can reach them. It is nil for
	// any other letter.
	audience map[int]bool
}

func (r *letterRoute) hasPassed(node int) bool { return node != r.operator && r.upstream[node] }

func (r *letterRoute) isNeededAt(node int) bool { return r.audience == nil || r.audience[node] }

// routeOf returns a letter's route, which is valid until the next call.
func (i *Instance) routeOf(l *plan.Letter) *letterRoute {
	r := &i.lastRoute
	if r.letter == l {
		return r
	}
	*r = letterRoute{letter: l, operator: graph.None, upstream: map[int]bool{}}
	if len(l.OnlyFor) > 0 {
		r.audience = map[int]bool{}
	}
	for _, n := range i.Graph.Nodes {
		if n.Name == l.Operator && r.operator == graph.None {
			r.operator = n.ID
			i.addWithUpstream(r.upstream, n.ID)
		}
		if r.audience != nil && i.recomputed(n.ID).Awaits(l) {
			i.addWithUpstream(r.audience, n.ID)
		}
	}
	return r
}

func (i *Instance) addWithUpstream(nodes map[int]bool, id int) {
	if nodes[id] {
		return
	}
	nodes[id] = true
	for _, sender := range i.Graph.Nodes[id].Senders() {
		i.addWithUpstream(nodes, sender)
	}
}

// HasPassed reports whether the current record is on its way back to the operator at which it once failed, and the node is
// upstream of that operator. The node must then forward the record without any effect.
func (i *Instance) HasPassed(node int) bool {
	return i.Stamp.Letter != nil && i.routeOf(i.Stamp.Letter).hasPassed(node)
}

// letterTakes reports whether the current record, which must have a letter, may go from one node to another.
func (i *Instance) letterTakes(from, to int) bool {
	r := i.routeOf(i.Stamp.Letter)
	leavesPath := r.hasPassed(from) && !r.upstream[to]
	return !leavesPath && r.isNeededAt(to)
}

// mayLeaveRoute reports whether a letter that has reached a node may have no business at the node's only reader. [fanOut] checks
// the route only if there are several.
func (i *Instance) mayLeaveRoute(n *graph.Node) bool {
	if n.Role == prop.SideOutput || n.Role == prop.LateOutput {
		return true
	}
	return len(i.recomputed(n.ID).Rollbacks) > 0
}

// onlyOnLettersRoute applies letterTakes to the records from one node to another.
func (i *Instance) onlyOnLettersRoute(from, reader int, to func(AnyRecord) error) func(AnyRecord) error {
	return func(r AnyRecord) error {
		if i.Stamp.Letter != nil && !i.letterTakes(from, reader) {
			return nil
		}
		return to(r)
	}
}

// IsUndone reports whether the current record is a rollback's letter, and a node's store has state from a generation that the
// rollback has undone. The store may then have that state from this very record.
func (i *Instance) IsUndone(node int, generation int64) bool {
	l := i.Stamp.Letter
	if l == nil || len(l.OnlyFor) == 0 || i.recomputed(node).Awaits(l) {
		return false
	}
	undoes := func(r plan.Rollback) bool { return slices.Contains(l.OnlyFor, r.Generation) && r.Undoes(generation) }
	return slices.ContainsFunc(i.Graph.Nodes, func(n *graph.Node) bool { return slices.ContainsFunc(i.recomputed(n.ID).Rollbacks, undoes) })
}

// letterAfter returns the letter for the results that a node computes from the current record. If a rollback's letter changes a
// table, the new row is news to all operators downstream. But if an operator emits records, the undone version has already
// emitted those.
func (i *Instance) letterAfter(node int) *plan.Letter {
	l := i.Stamp.Letter
	if l == nil || len(l.OnlyFor) == 0 || i.Graph.Nodes[node].Emits != prop.Rows || !i.recomputed(node).Awaits(l) {
		return l
	}
	return &plan.Letter{Operator: l.Operator, FailedIn: l.FailedIn}
}

// endingAudience applies letterAfter to the records of a node.
func (i *Instance) endingAudience(node int, to func(AnyRecord) error) func(AnyRecord) error {
	return func(r AnyRecord) error {
		letter := i.Stamp.Letter
		i.Stamp.Letter = i.letterAfter(node)
		err := to(r)
		i.Stamp.Letter = letter
		return err
	}
}
