package brokersim

import (
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// wipe gives a node an empty disk, including the quorum's files. The node returns as another
// replica. It has no vote until the quorum has accepted it in place of the old one.
func (c *Cluster) wipe(n *machine) {
	c.Say("node %d is wiped", n.id)
	n.kill(true)
	n.disk = vfs.NewMem()
	n.lostReceiptsAt = c.s.now
	n.directory, _ = metadata.NewUUID(reader{c.s})
}

// wipeAndReturn wipes a node and starts it again after a while.
func (c *Cluster) wipeAndReturn(n *machine) {
	c.wipe(n)
	c.outside.After(c.s.Between(10*time.Millisecond, 5*time.Second), func() { c.bootAgain(n) })
}

// quorumWhole reports whether every node is a voter with its current disk, and all nodes know it. A wiped node
// doesn't count until its membership change is complete, because until then losing a second node could stall the
// quorum.
func (c *Cluster) quorumWhole() bool {
	for id := int32(1); id <= nodeCount; id++ {
		n := c.nodes[id]
		if n.process == nil || n.Quorum.Role() != quorum.Voter {
			return false
		}
		voters, learners := n.Quorum.Member().Members()
		if len(voters) != nodeCount || len(learners) > 0 {
			return false
		}
		for other := int32(1); other <= nodeCount; other++ {
			if !slices.Contains(voters, c.nodes[other].replica) {
				return false
			}
		}
	}
	return true
}
