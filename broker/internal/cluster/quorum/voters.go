package quorum

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

// Errors returned by voter changes.
var (
	// ErrChangePending means that another voter change is still in progress.
	ErrChangePending = errors.New("quorum: another voter change is not finished")
	// ErrNodeInUse means that an active member has the same node ID.
	ErrNodeInUse = errors.New("quorum: the node id is in use")
	// ErrNotMember means that the replica isn't a member, or doesn't have the required role.
	ErrNotMember = errors.New("quorum: not a member")
	// ErrAlreadyVoter means that the replica is already a voter.
	ErrAlreadyVoter = errors.New("quorum: already a voter")
	// ErrLagging means that the replica is inactive or too far behind.
	ErrLagging = errors.New("quorum: the replica has not caught up with the log")
	// ErrLastVoter means that the change would remove the last voter.
	ErrLastVoter = errors.New("quorum: the last voter cannot be removed")
)

// promotionLag is the number of entries that a learner may be behind when it becomes a voter.
const promotionLag = 1000

// voterChange is a membership change in progress.
type voterChange struct {
	done    func(error)
	applied bool
}

// Members returns the voters and learners as of the last applied entry. Learners replicate the log but don't vote.
func (m *Member) Members() (voters, learners []Replica) {
	learners = replicasOf(slices.Concat(m.voters.GetLearners(), m.voters.GetLearnersNext()))
	return replicasOf(m.voters.GetVoters()), slices.DeleteFunc(learners, Replica.Vacant)
}

func (m *Member) self() Replica { return Replica{m.cfg.NodeID, m.cfg.Directory} }

// Role is the role of a replica in the quorum.
type Role int32

// The roles, from least to most privileged.
const (
	Outsider Role = iota // not a member, as far as it knows
	Learner              // replicates the log but doesn't vote
	Voter
)

// Role returns this replica's role as of the last applied entry. It is safe for concurrent use.
func (m *Member) Role() Role { return Role(m.role.Load()) }

// JoinRequest asks the leader to add a replica.
type JoinRequest struct {
	Directory Directory
	// Node is the joining node's ID. If it is negative, the leader assigns one.
	Node int32
	// Voter asks for the replica to be promoted to voter once it has caught up.
	Voter bool
	// Used, if set, reports whether a node ID is in use outside the quorum.
	Used func(node int32) bool
}

// Join adds a replica as a learner, replacing any previous replica on the same node. If r.Voter is set and the
// learner has caught up, Join promotes it to voter. A learner that is still catching up is not an error, so keep
// calling Join until the replica is a voter.
//
// Join calls done exactly once, possibly before it returns, with the replica and its assigned node ID. It can fail
// with ErrNotLeader, ErrNodeInUse, ErrChangePending or ErrLeadershipLost.
func (m *Member) Join(r JoinRequest, done func(Replica, error)) {
	if !m.isLeader {
		done(Replica{}, ErrNotLeader)
		return
	}
	voters, learners := m.Members()
	node, err := m.nodeFor(r, slices.Concat(m.seats(), learners))
	if err != nil {
		done(Replica{}, err)
		return
	}
	joining := Replica{node, r.Directory}
	finish := func(err error) { done(joining, err) }
	var changes []*raftpb.ConfChangeSingle
	add := func(kind raftpb.ConfChangeType, replica Replica) {
		changes = append(changes, singleChange(kind, replica))
	}
	switch {
	case slices.Contains(voters, joining), slices.Contains(learners, joining) && (!r.Voter || m.lagging(joining)):
		finish(nil)
		return
	case slices.Contains(learners, joining):
		add(raftpb.ConfChangeAddNode, joining)
		for _, old := range m.seats() {
			if old.Node == node {
				add(raftpb.ConfChangeRemoveNode, old)
			}
		}
	default:
		add(raftpb.ConfChangeAddLearnerNode, joining)
	}
	for _, old := range learners {
		if old.Node == node && old != joining {
			add(raftpb.ConfChangeRemoveNode, old)
		}
	}
	m.change(changes, finish)
}

func singleChange(kind raftpb.ConfChangeType, r Replica) *raftpb.ConfChangeSingle {
	id := r.raftID()
	return &raftpb.ConfChangeSingle{Type: &kind, NodeId: &id}
}

// nodeFor returns a joining replica's node ID, assigning one if necessary.
func (m *Member) nodeFor(r JoinRequest, members []Replica) (int32, error) {
	for _, member := range members {
		sameDirectory := r.Directory != 0 && member.Directory == r.Directory
		if sameDirectory && (r.Node < 0 || r.Node == member.Node) {
			return member.Node, nil
		}
	}
	if r.Node >= 0 {
		for _, member := range members {
			if member.Node == r.Node && (m.active(member) || member == m.self()) {
				return 0, fmt.Errorf("%w: node %d is active with another data directory", ErrNodeInUse, r.Node)
			}
		}
		return r.Node, nil
	}
	for node := int32(1); ; node++ {
		if !slices.ContainsFunc(members, func(x Replica) bool { return x.Node == node }) && (r.Used == nil || !r.Used(node)) {
			return node, nil
		}
	}
}

// AddVoter promotes a learner that has caught up, replacing any previous replica on the same node. It can fail with
// ErrNotMember, ErrAlreadyVoter, ErrLagging, or any error from Join.
func (m *Member) AddVoter(r Replica, done func(error)) {
	voters, learners := m.Members()
	switch {
	case !m.isLeader:
		done(ErrNotLeader)
	case slices.Contains(voters, r):
		done(fmt.Errorf("%w: %s", ErrAlreadyVoter, r))
	case !slices.Contains(learners, r):
		done(fmt.Errorf("%w: %s does not replicate the metadata log: start it first", ErrNotMember, r))
	case m.lagging(r):
		done(fmt.Errorf("%w: %s", ErrLagging, r))
	default:
		m.Join(JoinRequest{Directory: r.Directory, Node: r.Node, Voter: true}, func(_ Replica, err error) { done(err) })
	}
}

// RemoveVoter revokes a node's seat, even if it is vacant. An active voter is demoted to learner, and an inactive one
// is removed. It can fail with ErrNotMember, ErrLastVoter, or any error from Join.
func (m *Member) RemoveVoter(r Replica, done func(error)) {
	voters, _ := m.Members()
	switch {
	case !m.isLeader:
		done(ErrNotLeader)
	case !slices.Contains(m.seats(), r):
		done(fmt.Errorf("%w: %s is not a voter", ErrNotMember, r))
	case slices.Equal(voters, []Replica{r}):
		done(ErrLastVoter)
	case r == m.self() || m.active(r):
		m.change([]*raftpb.ConfChangeSingle{singleChange(raftpb.ConfChangeAddLearnerNode, r)}, done)
	default:
		m.change([]*raftpb.ConfChangeSingle{singleChange(raftpb.ConfChangeRemoveNode, r)}, done)
	}
}

// ForgetStopped removes one inactive learner whose broker is no longer known, because it was stopped and
// unregistered. If that node comes back, it must Join again. Only the leader acts.
func (m *Member) ForgetStopped(known func(node int32) bool) {
	if !m.isLeader {
		return
	}
	_, learners := m.Members()
	if n := slices.IndexFunc(learners, func(r Replica) bool { return r != m.self() && !m.active(r) && !known(r.Node) }); n >= 0 {
		remove := singleChange(raftpb.ConfChangeRemoveNode, learners[n])
		m.change([]*raftpb.ConfChangeSingle{remove}, func(error) {}) // the next call tries it again
	}
}

// change proposes a membership change.
func (m *Member) change(changes []*raftpb.ConfChangeSingle, done func(error)) {
	if m.changing != nil || len(m.voters.GetVotersOutgoing()) > 0 {
		done(ErrChangePending)
		return
	}
	if err := m.raft.ProposeConfChange(&raftpb.ConfChangeV2{Changes: changes}); err != nil {
		done(fmt.Errorf("%w: %w", ErrNotLeader, err))
		return
	}
	m.changing = &voterChange{done: done}
}

func decodeVoterChange(e *raftpb.Entry) (raftpb.ConfChangeI, error) {
	var change interface {
		raftpb.ConfChangeI
		proto.Message
	} = &raftpb.ConfChangeV2{}
	if e.GetType() == raftpb.EntryConfChange {
		change = &raftpb.ConfChange{}
	}
	if err := proto.Unmarshal(e.GetData(), change); err != nil {
		return nil, fmt.Errorf("quorum: voter change at %d: %w", e.GetIndex(), err)
	}
	return change, nil
}

func (m *Member) applyVoterChange(e *raftpb.Entry) error {
	change, err := decodeVoterChange(e)
	if err != nil {
		return err
	}
	m.setVoters(m.raft.ApplyConfChange(change))
	voters, learners := m.Members()
	m.cfg.Logger.Info().Stringers("voters", stringers(voters)).Stringers("learners", stringers(learners)).Msg("members of the metadata quorum changed")
	// Write a new checkpoint. A joining replica is sent the latest one, and must find itself listed in it.
	m.checkpointDue = true
	if m.changing != nil {
		m.changing.applied = true
	}
	return nil
}

// settleVoterChange completes the pending membership change once both the old and the new voters have agreed to it.
func (m *Member) settleVoterChange() {
	if m.changing == nil || !m.changing.applied || len(m.voters.GetVotersOutgoing()) > 0 {
		return
	}
	done := m.changing.done
	m.changing = nil
	done(nil)
}

func (m *Member) setVoters(state *raftpb.ConfState) {
	m.voters = state
	voters, learners := m.Members()
	switch {
	case slices.Contains(voters, m.self()) && (len(state.GetVotersOutgoing()) == 0 || slices.Contains(state.GetVotersOutgoing(), m.self().raftID())):
		m.role.Store(int32(Voter))
		m.voted.Store(true)
	case slices.Contains(voters, m.self()), slices.Contains(learners, m.self()):
		// A new voter counts as a learner until raft has left the joint configuration.
		m.role.Store(int32(Learner))
	default:
		m.role.Store(int32(Outsider))
	}
	m.heard = map[uint64]int{}
	for _, ids := range [][]uint64{state.GetVoters(), state.GetVotersOutgoing(), state.GetLearners()} {
		for _, id := range ids {
			if !replicaOf(id).Vacant() {
				m.heard[id] = m.ticks
			}
		}
	}
}

// hear notes that a member has sent a message.
func (m *Member) hear(id uint64) {
	if _, ok := m.heard[id]; ok {
		m.heard[id] = m.ticks
	}
}

// active reports whether a member has sent a message within the last two election timeouts. A new leader considers
// all members active until it has led for that long.
func (m *Member) active(r Replica) bool {
	last, ok := m.heard[r.raftID()]
	return ok && m.ticks-max(last, m.ledSince) <= 2*m.cfg.ElectionTicks
}

// noteSilence records whether this member is a learner that no longer hears from any voter.
func (m *Member) noteSilence() {
	if m.Role() != Learner {
		m.unheard.Store(false)
		return
	}
	voters, _ := m.Members()
	m.unheard.Store(!slices.ContainsFunc(voters, m.active))
}

// lagging reports whether a learner is inactive or far behind.
func (m *Member) lagging(r Replica) bool {
	behind := true
	last, err := m.disk.LastIndex()
	if err != nil {
		return true
	}
	m.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == r.raftID() {
			behind = p.Match == 0 || p.Match+promotionLag < last
		}
	})
	return behind || !m.active(r)
}

func stringers(list []Replica) []fmt.Stringer {
	out := make([]fmt.Stringer, len(list))
	for n, r := range list {
		out[n] = r
	}
	return out
}
