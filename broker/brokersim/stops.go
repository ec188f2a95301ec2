package brokersim

import (
	"time"
)

// stop kills a node's process, and starts it again later.
func (c *Cluster) stop(n *machine, power bool) {
	if n.running() == nil {
		return
	}
	c.Say("node %d stops, power lost: %v", n.id, power)
	c.s.note("stop", int64(n.id))
	n.kill(power)
	back := c.s.Between(20*time.Millisecond, time.Second)
	if c.s.Random.IntN(3) == 0 {
		back = c.s.Between(time.Second, 8*time.Second)
	}
	c.outside.After(back, func() { c.bootAgain(n) })
}

// stopForLong kills a node and keeps it down for 8 to 15 seconds, far longer than the simulation retains tombstones.
func (c *Cluster) stopForLong(n *machine) {
	n.kill(c.s.Random.IntN(2) == 0)
	c.outside.After(c.s.Between(8*time.Second, 15*time.Second), func() { c.bootAgain(n) })
}

// bootAgain starts a node unless it is already running.
func (c *Cluster) bootAgain(n *machine) {
	if n.running() != nil || c.healed {
		return
	}
	if n.id != guestID || c.guest.stays {
		c.Say("node %d starts", n.id)
		c.boot(n.id)
	}
}

func (c *Cluster) stopAll(power bool) {
	for id := int32(1); id <= guestID; id++ {
		c.stop(c.nodes[id], power)
	}
}

// struck cuts the power of a node, or of all nodes, just after the node has acknowledged something.
// This reveals acknowledgements that came too early.
func (c *Cluster) struck(n *machine) {
	strike := c.strike
	c.strike = ""
	if strike == "" || c.healed {
		return
	}
	c.stats.hit(strike)
	c.outside.After(c.s.Between(0, 200*time.Microsecond), func() {
		for id := int32(1); id <= guestID; id++ {
			if strike == struckAll || id == n.id {
				c.stop(c.nodes[id], true)
			}
		}
	})
}

// freeze suspends a process like SIGSTOP, and resumes it later.
func (c *Cluster) freeze(n *machine) {
	l := n.life
	l.Pause()
	c.outside.After(c.s.Between(20*time.Millisecond, 5*time.Second), func() {
		if l.paused && !l.dead {
			c.Say("node %d resumes", n.id)
			l.Resume()
		}
	})
}

// activeController returns the node that leads the quorum, nil if there is none or if it is
// suspended. Other nodes may still believe that they lead an earlier epoch.
func (c *Cluster) activeController() (active *machine) {
	newest := int32(-1)
	for id := int32(1); id <= guestID; id++ {
		n := c.nodes[id]
		if n.process == nil {
			continue
		}
		leader, epoch := n.Log.Leader()
		if epoch > newest {
			newest, active = epoch, nil
		}
		if epoch == newest && leader == id && isRunning(c, n) {
			active = n
		}
	}
	return active
}

// miss tells the other nodes that their connections to a process have ended.
func (c *Cluster) miss(n *machine) {
	for id := int32(1); id <= guestID; id++ {
		if x := c.nodes[id]; x.process != nil && x != n {
			x.life.do(func() { x.Suspicions.Raise(n.id) })
		}
	}
}
