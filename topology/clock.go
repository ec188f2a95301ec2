package topology

import (
	"time"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// WallClock lets the wall clock pass an operator's deadlines, so that they take effect even if no more records arrive.
// It applies to [NewTimers], [Stream.Delay], [Every], a store with [TTL], and windows with [OnWindowClose]:
//
//	carts := updates.ToTable("carts", topology.TTL(24*time.Hour), topology.WallClock(5*time.Second))
//
// A deadline takes effect only after the app has processed the input from before it, including input that is upstream in
// the app. Suppose that the deadline is 12:00, and that the app is down from 11:50 to 12:10. A record from 11:59 is
// then processed before the deadline takes effect, and a record from 12:01 afterwards. If a record's time is ahead of the
// clock, or if the operator accepts its input in any order, the deadline waits for the whole backlog instead.
//
// idle is how long the clock waits for delayed records. With 5 seconds, the clock passes that deadline at 12:00:05, unless
// a record has passed it first. The clock also waits for idle after a task starts, after a cluster outage, and after each
// record that advances time but is older than idle. So if you load old data, its deadlines follow the data's own time.
// With 0, a deadline takes effect about 0.1 to 0.2 seconds after it has passed, which is mostly the app's OrderDelay.
//
// Windows need an idle time of at least 1 ms, and close by the clock only after their partition has received no record at
// all for that long. Records that arrive for a closed window are dropped. Windows also stay open while upstream windows
// with this option are open, or while records wait upstream in [Stream.JoinTableWithin].
func WallClock(idle time.Duration) interface {
	TimerOption
	TableOption
	WindowOption
} {
	return option(func(o *options) { o.idle = &idle })
}

// setClock applies [WallClock] to a node with a store.
func (t *Topology) setClock(n *graph.Node, o *options) {
	if o.idle == nil {
		return
	}
	t.checkIdle(n.Name, o.idle)
	n.ReadsClock = true
	n.ClockIdleMS = o.idle.Milliseconds()
	hasTimers := n.Kind == "timers" || n.Kind == "delay"
	if !hasTimers && o.ttl == nil && !o.onClose {
		t.mistake(n.Name, "it has no deadline that WallClock could apply to: add TTL or OnWindowClose, or remove WallClock")
	}
}

func (t *Topology) checkIdle(operator string, idle *time.Duration) {
	if idle != nil && *idle < 0 {
		t.mistake(operator, "the idle time is %v: it must not be negative", *idle)
	}
}

// closesWhenIdle reports whether a node has windows with [WallClock].
func closesWhenIdle(n *graph.Node) bool { return n.Windows != nil && n.Windows.IdleMS > 0 }

// releasesByTheClock reports whether the clock alone can make a node emit records with old timestamps.
func releasesByTheClock(n *graph.Node) bool {
	return n.Clock == prop.ClockWhenIdle && n.Holds != prop.HoldsNothing
}
