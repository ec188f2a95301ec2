package topology

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// OnWindowCloseOrIdle is [OnWindowClose] for input that can stop. A window also closes when no record has
// reached the operator in its partition for the time idle, and the clock is that much past the end of the
// window plus grace. Later records for the window are dropped, so choose more than producers need to deliver one.
//
// Input is not idle while it waits to be processed, as during a backlog, a restore or a pause. The time begins
// again when a task starts and after an outage of the cluster. Nor is it idle while an earlier operator has windows
// with this option open, or records that wait in [Stream.JoinTableWithin].
func OnWindowCloseOrIdle(idle time.Duration) WindowOption {
	return option(func(o *options) {
		o.onClose = true
		o.idle = &idle
	})
}

// idleOf returns the time of [OnWindowCloseOrIdle] in milliseconds, or 0.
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
