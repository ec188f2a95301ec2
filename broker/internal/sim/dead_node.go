package sim

import (
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// In some clusters, the controller gives up on a node after a few seconds, and recreates its replicas on the other
// nodes. The fourth node provides the room. Most faults are about that long, so the node often returns in the middle.

// controllerMoves are low limits, so that healing takes several rounds and has to wait for its throttle.
var controllerMoves = controller.Moves{AtOnce: 6, Rate: 512 << 10}

// drawHealAfter returns how long a node may be away before its replicas are recreated, or 0 for no limit.
func (c *Cluster) drawHealAfter() time.Duration {
	if c.s.random.IntN(3) == 0 {
		return 0
	}
	return c.s.between(100*time.Millisecond, 3*time.Second)
}

// checkMoves compares the next metadata with the newest so far. It counts the replicas that were healed, which are the
// only throttled moves of the simulation, and checks that no throttle outlives its move (I14).
func (c *Cluster) checkMoves(next *metadata.Image) {
	for t, p := range next.Partitions() {
		if p.MoveRate > 0 && !p.Moving() {
			c.fail("I14: %s-%d is throttled, but isn't moving", t.Name, p.ID)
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

// awaitRecreated checks that the only node that is away loses its replicas to the others, if there is a spare node (I14).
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
		c.fail("I14: node %d has been away for %v, and its replicas were not recreated%s", dead, healTime, c.describe())
		return
	}
	c.stats.DeadNodesHealed++
}
