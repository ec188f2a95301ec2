package brokersim

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// classicProtocol is the protocol of JoinGroup and SyncGroup. One of the members assigns the
// partitions.
type classicProtocol struct {
	*membership
	assignor Assignor
	joined   bool   // the member has joined and received its assignment
	claim    *claim // the join that gave a static member its ID
}

// Assignor is the part of the classic protocol that the members agree on among themselves.
type Assignor interface {
	// Joining is called before each join. It returns the user data for the leader, or false to
	// begin the join again.
	Joining() (userData []byte, ok bool)
	// Assign is called on the leader. It returns an assignment for each of the members, which are
	// ordered by id.
	Assign([]kmsg.JoinGroupResponseMember) []kmsg.ConsumerMemberAssignment
	// Assigned is called with the user data of each assignment that the member receives.
	Assigned(userData []byte)
}

func (m *classicProtocol) begin() {
	m.id = ""
	m.epoch = -1
	m.owned = nil
	m.due = 0
	m.joined = false
}

func (m *classicProtocol) doubt() { m.due = 0 }

func (m *classicProtocol) asker(*kmsg.OffsetFetchRequestGroup) {}

func (m *classicProtocol) beat() {
	x := m.client
	s := m.client.c.s
	if !m.joined {
		m.join()
		return
	}
	if s.now < m.due {
		return
	}
	asked, authority := s.now, x.c.groupCoordinator(m.checks.group)
	m.due = asked + memberHeartbeat
	r := kmsg.NewPtrHeartbeatRequest()
	r.SetVersion(4)
	r.Group = m.checks.group
	r.Generation = m.epoch
	r.MemberID = m.id
	r.InstanceID = m.instance
	response, err := x.askCoordinator(m.key(), r)
	if err != nil || m.refused(response.(*kmsg.HeartbeatResponse).ErrorCode) {
		return
	}
	if !m.client.c.unsure[m.id] {
		m.hold(asked, authority)
	}
}

// hold renews the member's leases, unless another member may have taken over its instance ID since the request was
// sent.
func (m *classicProtocol) hold(asked time.Duration, authority coordinatorship) {
	if m.instance == nil || !m.checks.contested(*m.instance, m.claim, asked) {
		m.membership.hold(asked, authority)
	}
}

// refused handles a response's error code, and reports whether it was an error.
func (m *classicProtocol) refused(code int16) bool {
	c := m.client.c
	failure := kerr.ErrorForCode(code)
	switch {
	case failure == nil:
		return false
	case moved(failure):
		m.client.forget(m.key())
		m.due = c.s.now + memberHeartbeat/5
	case failure == kerr.RebalanceInProgress:
		m.joined = false
	case failure == kerr.IllegalGeneration, failure == kerr.UnknownMemberID:
		c.stats.MembersFenced++
		m.drop()
		m.joined = false
		if failure == kerr.UnknownMemberID {
			m.id = ""
		}
	case failure == kerr.FencedInstanceID:
		c.Say("member %s of group %s is replaced", m.id, m.checks.group)
		c.stats.MembersReplaced++
		m.checks.replaced(*m.instance, m.claim)
		m.drop()
		m.replaced = true
	default:
		c.Fail("I6: member %s of group %s got the error %v", m.id, m.checks.group, failure)
	}
	return true
}

// join takes part in a rebalance.
func (m *classicProtocol) join() {
	userData, ok := m.assignor.Joining()
	if !ok {
		return
	}
	metadata := kmsg.NewConsumerMemberMetadata()
	metadata.Topics = m.topics
	metadata.UserData = userData
	protocol := kmsg.NewJoinGroupRequestProtocol()
	protocol.Name = "range"
	protocol.Metadata = metadata.AppendTo(nil)
	r := kmsg.NewPtrJoinGroupRequest()
	r.SetVersion(9)
	r.Group = m.checks.group
	r.MemberID = m.id
	r.InstanceID = m.instance
	r.ProtocolType = "consumer"
	r.SessionTimeoutMillis = int32(SessionTimeout / time.Millisecond)
	r.RebalanceTimeoutMillis = int32(2 * SessionTimeout / time.Millisecond)
	r.Protocols = append(r.Protocols, protocol)
	// Find the coordinator before recording the claim. Otherwise a pause during the lookup could make the claim expire
	// before the join is sent.
	if _, err := m.client.findCoordinator(m.key()); err != nil {
		return
	}
	if r.MemberID == "" && m.instance != nil {
		m.claim = m.checks.claims(*m.instance)
	}
	response, err := m.client.askCoordinator(m.key(), r)
	if err != nil {
		return
	}
	answer := response.(*kmsg.JoinGroupResponse)
	if answer.ErrorCode == kerr.MemberIDRequired.Code {
		m.id = answer.MemberID
		return
	}
	if m.id == "" && m.instance != nil {
		m.claim.over = min(m.claim.over, m.client.c.s.now)
	}
	if !m.refused(answer.ErrorCode) {
		if len(m.owned) > 0 && answer.Generation > m.epoch+1 {
			m.drop() // its partitions may have been reassigned in the generation that it missed
			return
		}
		m.id = answer.MemberID
		m.epoch = answer.Generation
		m.sync(answer)
	}
}

// sync sends SyncGroup to obtain the member's partitions. The leader's request includes every member's assignment.
func (m *classicProtocol) sync(join *kmsg.JoinGroupResponse) {
	x := m.client
	s := m.client.c.s
	r := kmsg.NewPtrSyncGroupRequest()
	r.SetVersion(5)
	r.Group = m.checks.group
	r.Generation = m.epoch
	r.MemberID = m.id
	r.InstanceID = m.instance
	r.ProtocolType = join.ProtocolType
	r.Protocol = join.Protocol
	if join.LeaderID == m.id && !join.SkipAssignment {
		r.GroupAssignment = m.assign(join.Members)
	}
	asked, authority := s.now, x.c.groupCoordinator(m.checks.group)
	response, err := x.askCoordinator(m.key(), r)
	if err != nil || m.refused(response.(*kmsg.SyncGroupResponse).ErrorCode) {
		return
	}
	assignment := kmsg.NewConsumerMemberAssignment()
	if data := response.(*kmsg.SyncGroupResponse).MemberAssignment; len(data) > 0 {
		if err := assignment.ReadFrom(data); err != nil {
			x.c.Fail("I6: member %s of group %s cannot read its assignment: %v", m.id, m.checks.group, err)
		}
	}
	m.release()
	for _, t := range assignment.Topics {
		for _, p := range t.Partitions {
			m.owned = append(m.owned, TopicPartition{t.Topic, p})
		}
	}
	slices.SortFunc(m.owned, TopicPartition.Compare)
	m.joined = true
	m.due = s.now + memberHeartbeat
	x.c.Say("member %s of group %s has %v in generation %d", m.id, m.checks.group, m.owned, m.epoch)
	m.hold(asked, authority)
	m.assignor.Assigned(assignment.UserData)
}

// assign returns the assignments of all members.
func (m *classicProtocol) assign(members []kmsg.JoinGroupResponseMember) (list []kmsg.SyncGroupRequestGroupAssignment) {
	slices.SortFunc(members, func(a, b kmsg.JoinGroupResponseMember) int { return strings.Compare(a.MemberID, b.MemberID) })
	for n, assignment := range m.assignor.Assign(members) {
		one := kmsg.NewSyncGroupRequestGroupAssignment()
		one.MemberID = members[n].MemberID
		one.MemberAssignment = assignment.AppendTo(nil)
		list = append(list, one)
	}
	return list
}

func (m *classicProtocol) leave() {
	m.drop()
	if m.instance != nil {
		return // a static member stays in the group, because it may restart
	}
	member := kmsg.NewLeaveGroupRequestMember()
	member.MemberID = m.id
	r := kmsg.NewPtrLeaveGroupRequest()
	r.SetVersion(5)
	r.Group = m.checks.group
	r.Members = append(r.Members, member)
	_, _ = m.client.askCoordinator(m.key(), r)
}

// eagerAssignor is the assignor of members that give up all partitions before each rebalance.
type eagerAssignor struct{ *membership }

func (m eagerAssignor) Joining() (userData []byte, ok bool) {
	id := m.id
	if len(m.owned) > 0 {
		m.losing(m.owned)
		if m.id != id {
			return nil, false // the member has restarted with a new ID
		}
		m.release()
	}
	return nil, true
}

// Assign gives each member a contiguous range of the partitions.
func (m eagerAssignor) Assign(members []kmsg.JoinGroupResponseMember) []kmsg.ConsumerMemberAssignment {
	list := make([]kmsg.ConsumerMemberAssignment, len(members))
	partitions := PartitionsOf(m.topics)
	for n := range members {
		for _, tp := range partitions[len(partitions)*n/len(members) : len(partitions)*(n+1)/len(members)] {
			list[n].Topics = append(list[n].Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: tp.Topic, Partitions: []int32{tp.Partition}})
		}
	}
	return list
}

func (eagerAssignor) Assigned([]byte) {}
