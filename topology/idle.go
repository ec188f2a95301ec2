package topology

import "time"

// OnWindowCloseOrIdle is [OnWindowClose] for input that can stop. A window also closes when no record has
// reached the operator in its partition for the time idle, and the clock is that much past the end of the
// window plus grace. Later records for the window are dropped, so choose more than producers need to deliver one.
//
// Input is not idle while it waits to be processed, as during a backlog, a restore or a pause. The time begins
// again when a task starts and after an outage of the cluster.
func OnWindowCloseOrIdle(idle time.Duration) WindowOption {
	return option(func(o *options) { o.onClose, o.idle = true, &idle })
}

// idleOf returns the time of [OnWindowCloseOrIdle] in milliseconds, or 0. input is the node that the operator reads.
func (t *Topology) idleOf(operator string, input int, o *options) int64 {
	if o.idle == nil {
		return 0
	}
	if *o.idle < time.Millisecond {
		t.mistake(operator, "the idle time is %v: it must be at least 1ms", *o.idle)
	} else if least := t.leastIdleBehind(input); o.idle.Milliseconds() < least {
		t.mistake(operator, "its windows could close before the idle windows that it aggregates: set an idle time of at least %v",
			time.Duration(least)*time.Millisecond)
	}
	return o.idle.Milliseconds()
}

// leastIdleBehind returns how many milliseconds the results of idle windows can need to pass a node, or 0 if there are none.
func (t *Topology) leastIdleBehind(node int) (least int64) {
	const toNoticeAndCommit = 5000
	n := t.graph.Nodes[node]
	if w := n.Windows; w != nil && w.IdleMS > 0 {
		return w.GapMS + w.GraceMS + w.IdleMS + toNoticeAndCommit
	}
	for _, input := range n.Flows() {
		if input < node { // otherwise it belongs to another topology, which Build reports
			least = max(least, t.leastIdleBehind(input))
		}
	}
	return least
}
