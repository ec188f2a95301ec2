package node

import (
	"fmt"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// This file keeps the generations of a cluster apart. Package recovery explains why.

// ErrOldGeneration says that a node's metadata is from before a recovery of the quorum.
var ErrOldGeneration = fmt.Errorf("%w: the quorum has been recovered without it", quorum.ErrOutdated)

// Generation returns the generation of this node's metadata. It is nil until a new node has received its first checkpoint.
func (m *MetadataLog) Generation() *metadata.Generation { return m.generation.Load() }

// CompareGeneration is negative if this node's generation is older than another node's, and positive if it is newer.
// In both cases the two nodes must exchange nothing, and the older one must stop with [ErrOldGeneration]. A node that has
// no metadata yet matches every generation.
func (m *MetadataLog) CompareGeneration(other *metadata.Generation) int {
	own := m.Generation()
	if own == nil || other == nil {
		return 0
	}
	return own.Compare(*other)
}

// enterGeneration is called for each checkpoint. The first one decides which generation this node belongs to. A newer
// generation can still reach the node afterwards, over a connection that was opened while the node was empty.
func (m *MetadataLog) enterGeneration(g metadata.Generation) error {
	if m.CompareGeneration(&g) != 0 {
		return ErrOldGeneration
	}
	m.generation.Store(&g)
	return nil
}

// startReplicas starts the replicas. Normally a broker deletes the logs that the metadata has taken away from it. But a
// new generation's metadata may be older than the logs, so the first start in that generation sets those logs aside.
func (n *Node) startReplicas(image *metadata.Image) error {
	book := n.cfg.Membership.cfg.Book
	if book.Page().LogsGeneration != image.Generation() {
		if err := n.Replicas.SetAsideUnassigned(image); err != nil {
			return err
		}
		if err := book.Keep(func(p *AddressPage) { p.LogsGeneration = image.Generation() }); err != nil {
			return err
		}
	}
	return n.Replicas.Start(image)
}
