package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Each quorum recovery starts a new generation of the cluster. This file keeps nodes from different generations from
// talking to each other. Package recovery explains why.

// ErrOldGeneration means that a node's metadata predates a quorum recovery.
var ErrOldGeneration = fmt.Errorf("%w: the quorum has been recovered without it "+
	"(if you ran the recovery on a copy of its quorum directory, copy that back instead of following the next advice)", quorum.ErrOutdated)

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

// enterGeneration records the generation of a checkpoint that is being restored. The first checkpoint decides which
// generation this node belongs to, and a later checkpoint from a newer generation fails with ErrOldGeneration.
//
// Such a checkpoint can arrive over a connection that was opened while this node had no metadata, and so passed the
// generation check. A checkpoint from an older generation never gets here: its offset is lower, so raft ignores it.
func (m *MetadataLog) enterGeneration(g metadata.Generation) error {
	if m.CompareGeneration(&g) < 0 {
		return ErrOldGeneration
	}
	m.generation.Store(&g)
	return nil
}

// logsOwner identifies the member of the cluster that a broker's logs belong to.
type logsOwner struct {
	Directory  quorum.Directory    `json:"directory"`
	Generation metadata.Generation `json:"generation,omitzero"`
}

// startReplicas starts the replicas. Normally a broker deletes the logs that the metadata has taken away from it. But
// after a recovery of the quorum, or after the node has rejoined as a new member, the metadata may know nothing of the
// records in those logs. So the first start after either event sets them aside instead. So does a start that finds
// no stored owner, because it can't rule either event out: the address book may be lost, or from a release before 0.1.
func (n *Node) startReplicas(image *metadata.Image) error {
	book := n.cfg.Membership.cfg.Book
	owner := logsOwner{n.cfg.Membership.Outcome().Directory, image.Generation()}
	if book.Page().LogsOwner != owner {
		if err := n.setAsideUnassigned(); err != nil {
			return err
		}
	}
	if err := book.Keep(func(p *AddressPage) { p.LogsOwner = owner }); err != nil {
		return err
	}
	return n.Replicas.Start(image)
}

// setAsideUnassigned moves aside the logs that the metadata doesn't assign to this broker. If the disk is full, it
// retries until there is space, because starting the replicas first could delete those logs.
func (n *Node) setAsideUnassigned() error {
	for warned := false; ; warned = true {
		err := n.Replicas.SetAsideUnassigned(n.Log.Published())
		if !errors.Is(err, vfs.ErrNoSpace) {
			return err
		}
		if !warned {
			n.cfg.Logger.Error().Err(err).Msg("the disk is too full to set logs aside. Add some space, and this broker will finish starting")
		}
		if !n.cfg.Sleep(time.Second) {
			return err
		}
	}
}
