package brokersim

import "github.com/leatlog/leat/internal/kafka/metadata"

// loseDisk replaces a node's data disk with an empty disk. The quorum's files are kept, as if on a separate disk,
// because a voter that forgets its vote would have to be replaced.
func (c *Cluster) loseDisk(n *machine) {
	c.stop(n, true)
	names, err := n.disk.List("data")
	if err != nil {
		c.Fail("I11: %v", err)
	}
	for _, name := range names {
		if name == "quorum" {
			continue
		}
		if err := n.disk.RemoveAll("data/" + name); err != nil {
			c.Fail("I11: %v", err)
		}
	}
	n.directory, _ = metadata.NewUUID(reader{c.s})
	if c.s.Random.IntN(2) == 0 { // also cut all power, to check that the other nodes had synced their copies
		c.stopAll(true)
	}
}

// allInSync reports whether all nodes are up and know that all replicas are in sync. Then one disk
// may be lost, because with min.insync.replicas=2 another one has all acknowledged records.
func (c *Cluster) allInSync() bool {
	offset := int64(-1)
	for id := int32(1); id <= nodeCount; id++ {
		n := c.nodes[id]
		registered := n.process != nil && n.Registration.Epoch() >= 0
		if !registered || (offset >= 0 && n.Log.Published().Offset() != offset) {
			return false
		}
		image := n.Log.Published()
		offset = image.Offset()
		for other := int32(1); other <= nodeCount; other++ {
			if b, ok := image.Broker(other); !ok || b.Directory != c.nodes[other].directory || !image.Active(other) {
				return false
			}
		}
		for _, t := range image.Topics() {
			for i := range t.Partitions {
				if m := &t.Partitions[i]; len(m.Replicas) < 2 || len(m.ISR) != len(m.Replicas) || len(m.Adding)+len(m.Removing) > 0 {
					return false
				}
			}
		}
	}
	return c.repaired()
}
