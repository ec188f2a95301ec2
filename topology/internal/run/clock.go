package run

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Clock is an operator's view of [plan.Context.Clock]. It adds the idle time from the option WallClock. Every deadline on
// the wall clock that decides a result is compared with a Clock. Times are in milliseconds.
type Clock struct {
	// Repeats is set for a periodic punctuation. It always runs with the present time, so it holds no overdue results.
	Repeats bool

	ctx  plan.Context
	idle int64
	// inStep is the node's InStep, without which [plan.Clock.Reached] doesn't apply to it. reached is the last value seen.
	inStep  bool
	reached int64
	// active is set if the input has been active since the wall time quietSince.
	active     bool
	quietSince int64
}

// NewClock returns the clock of a node that has ReadsClock set.
func (i *Instance) NewClock(n *graph.Node, idle int64) *Clock {
	return &Clock{ctx: i.Ctx, idle: idle, inStep: n.InStep, quietSince: i.Ctx.WallTime()}
}

// Now returns the time up to which deadlines are due, because either a record or [Clock.Idle] has passed them.
//
// Records that are older than the idle time keep the operator from being idle, as long as their times advance. Otherwise
// the deadlines in old data would be due as soon as they were set.
//
// Now changes the clock's state: it notes the records' progress, which can restart the idle time.
func (c *Clock) Now() int64 {
	if reached := c.ctx.Clock().Reached; c.inStep && reached > c.reached {
		c.reached = reached
		c.active = c.active || reached < c.ctx.WallTime()-c.idle
	}
	return max(c.reached, c.Idle())
}

// Arrived restarts the idle time.
func (c *Clock) Arrived() { c.active = true }

// Idle returns the time up to which deadlines are due without a further record, or 0 while the operator isn't idle.
// It changes the clock's state: if the input has been active since the last call, the idle time restarts now.
func (c *Clock) Idle() int64 {
	if c.active {
		c.active = false
		c.quietSince = c.ctx.WallTime()
	}
	task := c.ctx.Clock()
	limit := task.Proven - c.idle
	if c.idle > 0 && limit < max(c.quietSince, task.Available) {
		return 0
	}
	return limit
}

// Await requests a punctuation for the time at which a deadline can be due without a further record.
func (c *Clock) Await(deadline int64) {
	if c.idle > 0 {
		deadline = max(deadline, c.quietSince, c.ctx.Clock().Available) + c.idle
	}
	c.ctx.AwaitClock(deadline)
}

// clockQueue is a queue whose timers are due by a Clock.
type clockQueue struct {
	TimerQueue
	clock *Clock
	node  int
}

// AddByClock registers a queue whose timers are due by a clock. Call it while the operator is being compiled.
func (s *TimerService) AddByClock(q TimerQueue, n *graph.Node, clock *Clock) {
	s.byClock = append(s.byClock, clockQueue{q, clock, n.ID})
	s.ctx.WakeAt(0) // the queue's store may already hold timers
}

// FireByClock fires a node's timers that are due by their clock. The node's Punctuate calls it, because upstream operators
// must emit their due results first. If one of them has left work unfinished, the timers wait for the next punctuation.
func (s *TimerService) FireByClock(n *graph.Node) error {
	if s.yielded {
		return nil
	}
	return s.WorkOff(func() (bool, error) { return s.fireFirstByClock(n.ID) })
}

// fireFirstByClock fires a node's earliest timer that is due by its clock, and reports whether there was one. With
// graph.None, it considers all nodes.
func (s *TimerService) fireFirstByClock(node int) (fired bool, err error) {
	var first *clockQueue
	firstDue := int64(Never)
	for j := range s.byClock {
		q := &s.byClock[j]
		if node != graph.None && node != q.node {
			continue
		}
		due, err := q.Due()
		if err != nil {
			return false, err
		}
		if due <= q.clock.Now() && due < firstDue {
			first, firstDue = q, due
		}
	}
	if first == nil {
		return false, nil
	}
	return true, s.Aside(first.node, func() error {
		s.at.Stamp = s.time.Unordered()
		return first.Fire()
	})
}

// ClockDue implements plan.Processor.
func (i *Instance) ClockDue() (earliest int64) {
	for _, q := range i.Timers.byClock {
		due, err := q.Due()
		if err != nil { // hold everything back; the next punctuation will report the error
			return 1
		}
		if due != Never && !q.clock.Repeats {
			earliest = plan.EarlierDue(earliest, max(1, due))
		}
	}
	for _, agent := range statefulOf[interface{ AgentDue() (int64, error) }](i.nodes.ordered...) {
		due, err := agent.AgentDue()
		if err != nil { // as for a timer
			return 1
		}
		earliest = plan.EarlierDue(earliest, due)
	}
	return earliest
}

// awaitClocks requests a punctuation for the next timer of each queue that follows a clock.
func (s *TimerService) awaitClocks() error {
	for _, q := range s.byClock {
		due, err := q.Due()
		if err != nil {
			return err
		}
		if due != Never {
			q.clock.Await(due)
		}
	}
	return nil
}
