package quorum

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// A vote is cast by a replica, but the right to vote belongs to a node. We call that right the node's seat.
//
// Suppose that node 3 loses directory A and returns with the empty directory B. Replica 3-A is still a voter, although
// it will never answer again, so node 3 still has a seat. Replica 3-B joins as a learner. Once 3-B has caught up, the
// leader swaps the two replicas. The swap is an ordinary voter change, so it needs a live majority. If the operator has
// removed 3-A in the meantime, node 3 has no seat, and 3-B remains a learner.
//
// After a lost quorum has been recovered, the lost replicas can't remain voters, because they would be the majority.
// Their nodes get vacant seats instead. Raft stores a vacant seat as a learner, so it doesn't count toward a majority.

// vacantDirectory is the directory of the placeholder replica that stands for a vacant seat.
const vacantDirectory Directory = math.MaxUint32

// Vacant reports whether r is the placeholder of a vacant seat.
func (r Replica) Vacant() bool { return r.Directory == vacantDirectory }

// seats returns the voters and the placeholders of the vacant seats.
func (m *Member) seats() []Replica { return seatsOf(m.voters) }

func seatsOf(members *raftpb.ConfState) []Replica {
	seats := replicasOf(members.GetVoters())
	for _, r := range replicasOf(members.GetLearners()) {
		if r.Vacant() {
			seats = append(seats, r)
		}
	}
	return seats
}

func (m *Member) hasSeat(node int32) bool {
	return slices.ContainsFunc(m.seats(), func(r Replica) bool { return r.Node == node })
}

// RestoreVotes promotes a learner that has caught up, if its node has a seat. isController reports whether a replica's
// node still runs with the controller role. Only the leader acts, and it changes one voter at a time, so call
// RestoreVotes periodically on every member.
func (m *Member) RestoreVotes(isController func(Replica) bool) {
	if !m.isLeader {
		return
	}
	_, learners := m.Members()
	for _, r := range learners {
		if !m.hasSeat(r.Node) || !isController(r) {
			continue
		}
		m.AddVoter(r, func(err error) {
			if err == nil { // otherwise the next call tries again
				m.cfg.Logger.Info().Int32("node", r.Node).Msg("a node with a new data directory has caught up and regained its vote")
			}
		})
	}
}

// AwaitsVote reports whether this node has a seat, but doesn't vote with its current directory yet.
func (m *Member) AwaitsVote() bool { return m.Role() != Voter && m.hasSeat(m.cfg.NodeID) }
