package brokersim

import (
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// In some clusters, the controller gives up on an absent node after a few seconds and recreates its replicas
// elsewhere, using the fourth node as a spare. Most faults also last a few seconds, so the node often returns while
// its replicas are being moved.

// controllerMoves limits how fast the controller recreates replicas. The limits are low, so that runs exercise both
// batching and throttling.
var controllerMoves = controller.Moves{AtOnce: 6, Rate: 512 << 10}

// drawHealAfter returns how long a node may be away before its replicas are recreated, or 0 for no limit.
func (c *Cluster) drawHealAfter() time.Duration {
	if c.s.Random.IntN(3) == 0 {
		return 0
	}
	return c.s.Between(100*time.Millisecond, 3*time.Second)
}

// checkMoves checks a new metadata image for throttles that have outlived their replica move (I14). It also counts
// healed replicas, which it can recognize because only healing moves are throttled in the simulation.
func (c *Cluster) checkMoves(next *metadata.Image) {
	for t, p := range next.Partitions() {
		if p.MoveRate > 0 && !p.Moving() {
			c.Fail("I14: %s-%d is throttled, but isn't moving", t.Name, p.ID)
		}
		before, known := c.newest.TopicByID(t.ID)
		if !known || int(p.ID) >= len(before.Partitions) {
			continue
		}
		if was := &before.Partitions[p.ID]; was.MoveRate > 0 && !slices.Contains(p.Replicas, was.Removing[0]) {
			c.stats.ReplicasHealed++
		}
	}
}

// awaitRecreated checks that the dead node's replicas are recreated on other nodes, provided that there is a spare
// node (I14).
func (c *Cluster) awaitRecreated(dead int32, wrong func() bool) {
	if c.healAfter == 0 || !c.guest.stays || wrong() {
		return
	}
	recreated := func() bool {
		for _, p := range c.newest.Partitions() {
			if p.Leader >= 0 && slices.Contains(p.Replicas, dead) {
				return false
			}
		}
		return true
	}
	if !c.s.run(c.s.now+healTime, func() bool { return wrong() || recreated() }) {
		c.Fail("I14: node %d has been away for %v, and its replicas were not recreated%s", dead, healTime, c.describe())
		return
	}
	c.stats.DeadNodesHealed++
}
