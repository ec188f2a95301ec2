package progress

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// CatchUp detects when a sub-topology's tables include the input that existed at its first snapshot. Later input doesn't prolong
// the wait. It ignores sinks, because a target may reject a row until a correction has deleted an outdated one.
//
// Offsets aren't enough. Suppose that the input reaches 12:10, but one partition has been quiet since 9:00. The hours until 12:00
// then close only once that partition is idle, and the tables downstream lack their results until then. So CatchUp next visits the
// sub-topologies that lead to the tables, and waits until each has emitted the results that are due by 12:10.
//
// The watermark may not get that far, because an active partition lags, or a producer's clock is wrong. A running app would hold
// those results too. So each visit ends once quiet partitions have had ample time to become idle.
type CatchUp struct {
	// Topics lists the topics whose end offsets every snapshot must include.
	Topics []string
	// Ended is as for a [Tracker].
	Ended bool

	plan *plan.Physical
	app  string
	// idleMS is the longest idle timeout of any input upstream.
	idleMS int64
	round  round
	// read is the snapshot in which the input had passed all tasks, or nil. unvisited has the sub-topologies that are left, and
	// visitBegan is the wall time at which the first of them had processed its records, or 0.
	read       *Snapshot
	unvisited  []int
	visitBegan int64
}

// watermarkDelayMS is a generous limit for the time that a watermark takes to reach the next task.
const watermarkDelayMS = 15_000

// NewCatchUp returns a detector that hasn't seen a snapshot yet.
func NewCatchUp(p *plan.Physical, app string, last int, limits Limits) *CatchUp {
	c := &CatchUp{plan: p, app: app}
	upstream := slices.Concat(p.Upstream(app, last, func(plan.Source) bool { return true })...)
	c.unvisited = slices.DeleteFunc(p.FlowOrder(), func(sub int) bool {
		return !slices.ContainsFunc(c.sourcesOf(sub), func(topic string) bool { return slices.Contains(upstream, topic) })
	})
	var fromTasks []string
	for _, source := range p.Sources() {
		if source.Redrive {
			continue
		}
		c.Topics = append(c.Topics, source.FullName(app))
		if source.Internal {
			fromTasks = append(fromTasks, source.FullName(app))
		} else if slices.Contains(upstream, source.Name) {
			c.idleMS = max(c.idleMS, limits.idleMS(source))
		}
	}
	hops := slices.Repeat([][]string{fromTasks}, len(fromTasks)) // no record passes a repartition topic twice
	c.round.stages = append([][]string{c.Topics}, hops...)
	return c
}

// Observe processes the next snapshot, and reports whether the wait is over.
func (c *CatchUp) Observe(s *Snapshot) bool {
	if slices.ContainsFunc(c.Topics, func(topic string) bool { return !s.Exists(topic) || s.Offline(topic) }) {
		c.visitBegan = 0 // an outage restarts the idle timeouts
		return false
	}
	c.round.targets = cmp.Or(c.round.targets, s)
	for c.round.advance(s) {
		c.read = cmp.Or(c.read, s)
		if len(c.unvisited) == 0 {
			return true
		}
		c.visitBegan = cmp.Or(c.visitBegan, s.Began)
		if c.holdsDueResults(s, c.unvisited[0]) && s.Began-c.visitBegan < c.patienceMS() {
			return false
		}
		c.unvisited = c.unvisited[1:]
		c.visitBegan = 0
		if len(c.unvisited) > 0 {
			c.round = round{stages: [][]string{c.sourcesOf(c.unvisited[0])}, targets: s}
		}
	}
	return false
}

func (c *CatchUp) patienceMS() int64 {
	if c.Ended {
		return watermarkDelayMS
	}
	return 2*c.idleMS + watermarkDelayMS // the timeout starts again if a task moves
}

func (c *CatchUp) sourcesOf(sub int) []string {
	return c.plan.SubTopologies[sub].TopicsWithoutRedrives(c.app)
}

// holdsDueResults reports whether one of a sub-topology's tasks holds a result whose time some input upstream has reached.
func (c *CatchUp) holdsDueResults(s *Snapshot, sub int) bool {
	var reached int64
	for _, topic := range slices.Concat(c.plan.Upstream(c.app, sub, func(source plan.Source) bool { return source.Timed })...) {
		for _, p := range c.read.Topics[topic] {
			if clock := p.Checkpoint.Input.Clock; clock != nil {
				reached = max(reached, clock.Time.Latest())
			}
		}
	}
	sources := c.sourcesOf(sub)
	for _, topic := range sources {
		for task := range s.Topics[topic] {
			if held, found := s.latestTask(sources, task).Promises.For(checkpoint.HeldResults); found && held.Due <= reached {
				return true
			}
		}
	}
	return false
}
