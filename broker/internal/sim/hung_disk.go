package sim

import (
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// A real operation on a hung disk blocks with locks held, which would stop the whole simulation. So
// the simulator holds back the work that syncs before it begins: the rounds of the group commit and,
// in half of the cases, those of the quorum. Only the test write of the node really blocks.

// hang describes a disk that does not answer.
type hang struct {
	quorum bool     // the metadata log is on the same disk
	held   []func() // run when it answers again
}

func mayHang(_ *Cluster, n *machine) bool { return n.process != nil && n.hang == nil }

// hangDisk makes the disk of a node hang until thaw is called or the node restarts. If the disk
// hangs already, the new hang replaces the old one, and the work that waits keeps waiting.
func (c *Cluster) hangDisk(n *machine) {
	h := &hang{quorum: c.s.random.IntN(2) == 0}
	if old := n.hang; old != nil {
		h.quorum = h.quorum || old.quorum
		h.held = old.held
	}
	n.hang = h
	c.say("the disk of node %d hangs, with the metadata log: %v", n.id, n.hang.quorum)
}

// hangForAWhile is hangDisk for a time that may be shorter or longer than diskTimeout.
func (c *Cluster) hangForAWhile(n *machine) {
	c.hangDisk(n)
	h := n.hang
	c.outside.after(c.s.between(100*time.Millisecond, 4*diskTimeout), func() {
		if n.hang == h {
			n.thaw()
		}
	})
}

// handOverTime is how long a node with a hung disk may keep its partitions: until its next test write
// has timed out, and then for an election and a session if it is the active controller.
const handOverTime = 2*diskTimeout + 2*time.Second + session

// hangAlone makes a disk hang in a cluster that has no other faults and is idle. The node must be
// fenced in time (I9).
func (c *Cluster) hangAlone(wrong func() bool) {
	n := c.nodes[1+c.s.random.Int32N(nodeCount)]
	c.hangDisk(n)
	if !c.s.run(c.s.now+handOverTime, func() bool { return wrong() || !c.newest.Active(n.id) }) {
		c.fail("I9: node %d keeps its partitions %v after its disk began to hang%s", n.id, handOverTime, c.describe())
	}
}

// thaw makes the disk of a node answer again.
func (n *machine) thaw() {
	if h := n.hang; h != nil {
		n.hang = nil
		n.c.say("the disk of node %d answers again", n.id)
		for _, f := range h.held {
			f()
		}
	}
}

// onDisk runs work that syncs the logs, or the metadata log, after d or when the disk answers again.
func (p *process) onDisk(quorum bool, d time.Duration, work func()) {
	p.life.after(d, func() {
		if h := p.node.hang; h != nil && (h.quorum || !quorum) {
			h.held = append(h.held, func() { p.life.after(0, work) })
			return
		}
		work()
	})
}

// awaitDisk blocks the test write of a node while its disk hangs.
func (n *machine) awaitDisk(o vfs.Operation) {
	if h := n.hang; h != nil && o.Kind == vfs.KindSync && strings.Contains(o.Path, ".probe") {
		n.c.s.park(func(wake func()) { h.held = append(h.held, wake) })
	}
}
