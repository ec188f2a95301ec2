package brokersim

import (
	"slices"
	"time"
)

// healAll ends all faults and waits until the cluster has recovered.
func (c *Cluster) healAll(wrong func() bool) {
	c.heal()
	var next time.Duration // check periodically, since checking after every event would be slow
	if !c.s.run(c.s.now+healTime, func() bool {
		if c.s.now < next {
			return wrong()
		}
		next = c.s.now + checkEvery
		return wrong() || c.whole()
	}) {
		c.Fail("I9: the cluster has not recovered %v after healing%s", healTime, c.describe())
	}
}

// heal ends all faults.
func (c *Cluster) heal() {
	c.Say("healing")
	c.healed = true
	c.calmDown()
	if c.backup != nil {
		c.backup.faults = bucketFaults{}
	}
	for id := int32(1); id <= nodeCount; id++ {
		c.revive(id)
	}
	c.reviveGuest()
}

func (c *Cluster) calmDown() {
	for id := int32(1); id <= guestID; id++ {
		c.finishMove(c.nodes[id])
	}
	clear(c.net.cut)
	c.net.loss = 0
	c.net.slow = 0
	c.net.repeat = 0
	c.diskSlow = 2 * time.Millisecond
}

func (c *Cluster) revive(id int32) {
	n := c.nodes[id]
	n.empty()
	n.cure()
	n.thaw()
	n.wall = wallClock{since: c.s.now}
	if n.process != nil && n.leaving {
		n.kill(false)
	}
	if p := n.running(); p == nil {
		c.boot(id)
	} else if p.life.paused {
		p.life.Resume()
	}
}

func (c *Cluster) reviveGuest() {
	if c.guest.stays {
		c.revive(guestID)
	}
}

// minority keeps one node down, ends all other faults, and checks that every producer makes progress. It is skipped
// while the fourth node is being removed, because two of four voters could then be down.
func (c *Cluster) minority(wrong func() bool) {
	if c.guest.drains {
		return
	}
	c.oneAway = true
	defer func() { c.oneAway = false }()
	c.stats.hit(leftAlone)
	id := 1 + c.s.Random.Int32N(nodeCount)
	c.Say("only node %d stays away", id)
	c.healed = true // stop injecting faults
	c.calmDown()
	for other := int32(1); other <= nodeCount; other++ {
		if other != id {
			c.revive(other)
		}
	}
	c.reviveGuest()
	if c.backup != nil && c.s.Chance(500) {
		c.backup.faults = bucketFaults{down: true} // no producer may depend on the bucket
	}
	switch n, how := c.nodes[id], c.s.Random.IntN(3); {
	case how == 0:
		n.kill(true)
	case how == 1 && n.process != nil:
		c.hangDisk(n)
	default:
		for other := int32(1); other <= guestID; other++ {
			c.cut(id, other)
			c.cut(other, id)
		}
		for _, x := range c.clients {
			c.cut(id, x.address)
			c.cut(x.address, id)
		}
	}
	before := map[*producer]int{}
	for _, p := range c.producers {
		before[p] = p.acked
		p.goOn = !p.moved
	}
	if !c.s.run(c.s.now+healTime, func() bool {
		for _, p := range c.producers {
			if !p.moved && p.acked < before[p]+3 {
				return wrong() || c.waitsFor(id)
			}
		}
		return true
	}) {
		c.Fail("I9: while node %d was away, some producers made no progress for %v%s", id, healTime, c.describe())
	}
	c.awaitRecreated(id, wrong)
	for _, p := range c.producers {
		p.goOn = false
	}
}

// waitsFor reports whether some partition legitimately stays leaderless until the node returns. This happens if all
// other eligible replicas discarded a torn write after a power failure.
func (c *Cluster) waitsFor(node int32) bool {
	for _, p := range c.newest.Partitions() {
		sound := slices.ContainsFunc(p.LastKnownELR, func(id int32) bool { return id != node && !slices.Contains(p.Doubtful, id) })
		if p.Leader < 0 && len(p.Doubtful) > 0 && !sound && slices.Contains(slices.Concat(p.ELR, p.LastKnownELR), node) {
			return true
		}
	}
	return false
}

// whole reports whether the cluster has recovered.
func (c *Cluster) whole() bool {
	for _, p := range c.producers {
		if p.busy {
			return false
		}
	}
	for _, t := range c.transactors {
		if t.busy {
			return false
		}
	}
	first := c.nodes[1].process
	if first == nil || c.guest.stays || c.administration.running > 0 {
		return false
	}
	image := first.Log.Published()
	if _, there := image.Broker(guestID); there {
		return false
	}
	for id := int32(1); id <= nodeCount; id++ {
		p := c.nodes[id].process
		if p == nil || p.Log.Published().Offset() != image.Offset() || p.Registration.Epoch() < 0 || !image.Active(id) {
			return false
		}
	}
	for _, t := range image.Topics() {
		for i := range t.Partitions {
			m := &t.Partitions[i]
			if m.Leader < 0 || len(m.ISR) != len(m.Replicas) || len(m.Adding)+len(m.Removing) > 0 || !c.settled(t, m) {
				return false
			}
		}
	}
	return c.flipped == nil && c.quorumWhole() && c.repaired() && !slices.ContainsFunc(c.groups, func(g *Group) bool { return !g.settled() }) && c.app.WaitsFor() == ""
}
