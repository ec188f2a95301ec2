package node

import (
	"fmt"
	"maps"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/net/peer"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// sighting records how far another node's directory history extended when that node last connected.
type sighting struct {
	Directory string `json:"directory"`
	At        int64  `json:"at"`
	// Generation is the other node's metadata generation at the time. The sighting is ignored in any other generation,
	// because a quorum recovery may deliberately restart a node from an old copy.
	Generation metadata.Generation `json:"generation,omitzero"`
}

// Witness records the end of another node's history, and reports whether that node is running from an old copy of its
// data directory. The result is valid even if err is not nil.
func (b *AddressBook) Witness(other peer.Identity, lineage peer.Lineage) (outdated bool, err error) {
	now := sighting{Directory: other.Directory, At: lineage.History.End()}
	if lineage.Generation != nil {
		now.Generation = *lineage.Generation
	}
	err = b.Keep(func(p *AddressPage) {
		if last := p.Seen[other.Node]; last.Directory == now.Directory && last.Generation == now.Generation {
			outdated = lineage.History.Lacks(last.At)
			if outdated || now.At <= last.At {
				return
			}
		}
		seen := map[int32]sighting{}
		maps.Copy(seen, p.Seen)
		seen[other.Node] = now
		p.Seen = seen
	})
	return outdated, err
}

// voterClaim states that Replica is a voter according to the metadata log up to offset End.
type voterClaim struct {
	Replica quorum.Replica `json:"replica"`
	End     int64          `json:"end"`
	// DeniedIn is the generation of the node that denies the claim. It is nil if that node has no metadata yet.
	DeniedIn *metadata.Generation `json:"denied_in,omitempty"`
}

// CheckVote asks the other nodes whether the quorum removed this voter in its absence, and fails the node
// if so. Raft never tells a removed member, which would wait for a leader forever. Call it after [Node.Start].
func (m *Membership) CheckVote() {
	o := m.Outcome()
	q := m.node.Load().Quorum
	q.Status(func(s quorum.Status) {
		if q.Role() != quorum.Voter {
			return // a non-voter will ask to join again anyway
		}
		for _, x := range m.members() {
			if x.Cluster == o.Cluster && x.Node != o.Node {
				m.send(x.Name, envelope{Claim: &voterClaim{Replica: quorum.Replica{Node: o.Node, Directory: o.Directory}, End: s.End}})
			}
		}
	})
}

// checkClaim denies a claim if this node has newer metadata in which the replica is no longer a member. It only looks
// at committed metadata, so any node can answer.
func (m *Membership) checkClaim(from string, c *voterClaim) {
	if n := m.node.Load(); n != nil {
		n.Quorum.Status(func(s quorum.Status) {
			if s.End > c.End && !s.Has(c.Replica) {
				c.DeniedIn = n.Log.Generation()
				m.send(from, envelope{Denied: c})
			}
		})
	}
}

// denied fails this node if the denied claim is its own. A quorum recovery removes voters too, but may need another remedy.
func (m *Membership) denied(c *voterClaim) {
	if o := m.Outcome(); o == nil || o.Directory != c.Replica.Directory {
		return
	}
	if n := m.node.Load(); n != nil && n.Log.CompareGeneration(c.DeniedIn) < 0 {
		m.cfg.Fatal(ErrOldGeneration)
		return
	}
	m.cfg.Fatal(fmt.Errorf("%w: the cluster has removed it from the metadata quorum, or replaced it with another directory of this node", quorum.ErrOutdated))
}
