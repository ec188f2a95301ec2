package brokersim

import (
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// On a real hung disk, operations block while holding locks, which would freeze the whole simulation. The simulator
// therefore holds back sync work before it starts: always the group commits, and half of the time the metadata log's
// writes too. Only the node's disk probe really blocks.

// hang describes a disk that does not answer.
type hang struct {
	quorum bool     // the metadata log is on the same disk
	held   []func() // work to run when the disk recovers
}

func mayHang(_ *Cluster, n *machine) bool { return n.process != nil && n.hang == nil }

// hangDisk makes the disk of a node hang until thaw is called or the node restarts. If the disk
// hangs already, the new hang replaces the old one, and the work that waits keeps waiting.
func (c *Cluster) hangDisk(n *machine) {
	h := &hang{quorum: c.s.Random.IntN(2) == 0}
	if old := n.hang; old != nil {
		h.quorum = h.quorum || old.quorum
		h.held = old.held
	}
	n.hang = h
	c.Say("the disk of node %d hangs, with the metadata log: %v", n.id, n.hang.quorum)
}

// hangForAWhile hangs a node's disk for a random time, which may or may not exceed diskTimeout.
func (c *Cluster) hangForAWhile(n *machine) {
	c.hangDisk(n)
	h := n.hang
	c.outside.After(c.s.Between(100*time.Millisecond, 4*diskTimeout), func() {
		if n.hang == h {
			n.thaw()
		}
	})
}

// handOverTime is how long a node with a hung disk may keep its partitions. It allows for the next disk probe to time
// out, plus an election and a session timeout in case the node is the active controller.
const handOverTime = 2*diskTimeout + 2*time.Second + session

// hangAlone makes a disk hang in a cluster that has no other faults and is idle. The node must be
// fenced in time (I9).
func (c *Cluster) hangAlone(wrong func() bool) {
	n := c.nodes[1+c.s.Random.Int32N(nodeCount)]
	c.hangDisk(n)
	if !c.s.run(c.s.now+handOverTime, func() bool { return wrong() || !c.newest.Active(n.id) }) {
		c.Fail("I9: node %d keeps its partitions %v after its disk began to hang%s", n.id, handOverTime, c.describe())
	}
}

// thaw ends a disk hang, and runs the work that was held back.
func (n *machine) thaw() {
	if h := n.hang; h != nil {
		n.hang = nil
		n.c.Say("the disk of node %d answers again", n.id)
		for _, f := range h.held {
			f()
		}
	}
}

// onDisk runs sync work after d, or later if the disk is hung. quorum is set if the work is for the metadata log.
func (p *process) onDisk(quorum bool, d time.Duration, work func()) {
	p.life.After(d, func() {
		if h := p.node.hang; h != nil && (h.quorum || !quorum) {
			h.held = append(h.held, func() { p.life.After(0, work) })
			return
		}
		work()
	})
}

// awaitDisk blocks the node's disk probe while the disk is hung.
func (n *machine) awaitDisk(o vfs.Operation) {
	if h := n.hang; h != nil && o.Kind == vfs.KindSync && strings.Contains(o.Path, ".probe") {
		n.c.s.Park(func(wake func()) { h.held = append(h.held, wake) })
	}
}
