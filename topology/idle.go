package topology

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// OnWindowCloseOrIdle emits each window's final result like [OnWindowClose], but also closes windows when the input
// goes quiet. For example, if idle is 30 seconds and a window's grace period ends at 12:01:00, the window closes once
// the wall clock reaches 12:01:30 and the operator's partition has received nothing for 30 seconds. Records that
// arrive for the window after that are dropped, so choose a duration longer than your producers' delivery delay.
//
// Input that is waiting to be processed, as during a backlog, a restore or a pause, doesn't count as idle. The
// operator also isn't idle while upstream windows with this option are open, or while records wait upstream in
// [Stream.JoinTableWithin]. The idle period restarts when a task starts and after a cluster outage.
func OnWindowCloseOrIdle(idle time.Duration) WindowOption {
	return option(func(o *options) {
		o.onClose = true
		o.idle = &idle
	})
}

// idleOf returns the duration set by [OnWindowCloseOrIdle] in milliseconds, or 0 if the option isn't set.
func (t *Topology) idleOf(operator string, o *options) int64 {
	if o.idle == nil {
		return 0
	}
	if *o.idle < time.Millisecond {
		t.mistake(operator, "the idle time is %v: it must be at least 1ms", *o.idle)
	}
	return o.idle.Milliseconds()
}

// upstream returns the nodes whose records can reach a node, including that node.
func (t *Topology) upstream(node int) []*graph.Node {
	nodes := []*graph.Node{t.graph.Nodes[node]}
	for j := 0; j < len(nodes); j++ {
		for _, input := range nodes[j].Senders() {
			if before := t.graph.Nodes[input]; !slices.Contains(nodes, before) {
				nodes = append(nodes, before)
			}
		}
	}
	return nodes
}

// closesWhenIdle reports whether a node has windows with [OnWindowCloseOrIdle].
func closesWhenIdle(n *graph.Node) bool { return n.Windows != nil && n.Windows.IdleMS > 0 }

// releasesByTheClock reports whether the clock alone can make a node emit records with old timestamps.
func releasesByTheClock(n *graph.Node) bool {
	return n.Clock == prop.ClockWhenIdle && n.Holds != prop.HoldsNothing
}
