package brokersim

import (
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/log/replica"
)

const (
	leaveTimeout = 12 * time.Second // time allowed for a stopping broker to hand over leadership
	backTimeout  = 15 * time.Second // time allowed for a restarted node to start serving clients
	checkEvery   = 5 * time.Millisecond
)

// until polls done until it returns true or limit has passed, and then runs the final callback.
func (c *Cluster) until(done func() bool, limit time.Duration, then func()) {
	end := c.s.now + limit
	var again func()
	again = func() {
		if done() || c.s.now >= end {
			then()
			return
		}
		c.outside.After(checkEvery, again)
	}
	again()
}

// leave stops a process like SIGTERM: other brokers take over its partitions, then it closes its
// logs, so that the next start does not need to recover them. If that takes too long, the process
// is killed.
func (c *Cluster) leave(n *machine, then func()) {
	p := n.process
	if p == nil {
		then()
		return
	}
	c.Say("node %d begins to stop", n.id)
	p.leaving = true
	left, over := false, false
	p.life.Go(func() {
		left = p.Registration.Leave()
		p.Resign()
		over = true
	})
	c.until(func() bool { return over || n.process != p }, leaveTimeout, func() {
		if n.process == p && !c.healed {
			c.Say("node %d stops, others lead: %v", n.id, left)
			c.s.note("leave", int64(n.id))
			if !p.life.paused {
				p.close()
			}
			n.kill(false)
		}
		then()
	})
}

// close ends the process and closes its logs.
func (p *process) close() {
	p.life.Kill()
	p.Replicas.Each(func(r *replica.Replica) {
		if l := r.Log(); l != nil {
			_ = l.Close() // a failed close is no worse than a kill
		}
	})
	// Don't close the directory while deleted logs await removal. Close would wait forever for the goroutine that removes
	// them, which was just killed.
	names, _ := p.node.disk.List("data")
	if !slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, "-delete") }) {
		_ = p.directory.Close()
	}
	if err := p.Quorum.Member().Close(); err != nil {
		p.node.c.Fail("I11: the metadata log of node %d cannot be closed: %v", p.node.id, err)
	}
}

// leaveAndReturn stops a node cleanly and starts it again.
func (c *Cluster) leaveAndReturn(n *machine) {
	c.leave(n, func() { c.outside.After(c.s.Between(20*time.Millisecond, 2*time.Second), func() { c.bootAgain(n) }) })
}

// roll restarts all nodes one after the other. Each must serve clients before the next one stops.
func (c *Cluster) roll(cleanly bool) {
	c.rolling = true
	order := c.s.Random.Perm(nodeCount)
	var next func()
	next = func() {
		if len(order) == 0 || c.healed {
			c.rolling = false
			return
		}
		n := c.nodes[int32(order[0])+1]
		order = order[1:]
		back := func() {
			c.outside.After(c.s.Between(10*time.Millisecond, 500*time.Millisecond), func() {
				c.bootAgain(n)
				c.until(n.serves, backTimeout, next)
			})
		}
		if cleanly {
			c.leave(n, back)
			return
		}
		n.kill(false)
		back()
	}
	next()
}

// serves reports whether the broker is registered and active.
func (n *machine) serves() bool {
	return n.process != nil && n.Registration.Epoch() >= 0 && n.Log.Published().Active(n.id)
}
