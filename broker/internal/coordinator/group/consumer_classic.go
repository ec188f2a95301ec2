package group

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
)

// joinConsumers handles a classic JoinGroup request sent to a consumer-protocol group. An empty group is converted to
// a classic group. Otherwise the client joins as a classic member: its member epoch serves as its generation, and the
// coordinator asks it to rejoin whenever the group changes.
func (s *Shard) joinConsumers(g *group, r *JoinRequest, now time.Time, respond func(*kmsg.JoinGroupResponse), fail joinFail) coordinator.Result {
	if r.ProtocolType == "" || len(r.Protocols) == 0 || !g.consumer.accepts(r) {
		return fail(kerr.InconsistentGroupProtocol, r.MemberID)
	}
	if len(g.consumer.members) == 0 {
		if r.MemberID != "" {
			return fail(kerr.UnknownMemberID, r.MemberID)
		}
		records := g.consumer.tombstones(g.id)
		g.consumer = nil
		result := s.Join(r, now, respond)
		result.Records = append(records, result.Records...)
		return result
	}
	if g.consumer.placeOf(r.MemberID, r.InstanceID) == nil && len(g.consumer.members) >= int(s.cfg.ConsumerMaxSize) {
		return fail(kerr.GroupMaxSizeReached, "")
	}
	id := r.MemberID
	if id == "" {
		id = s.newMemberID(r.ClientID)
		if r.Version >= 4 && r.InstanceID == nil {
			return fail(kerr.MemberIDRequired, id)
		}
	}
	subscription, err := readSubscription(r.Protocols[0].Metadata)
	if err != nil {
		return fail(kerr.InconsistentGroupProtocol, "")
	}
	e := s.edit(g, now)
	if r.InstanceID != nil && r.MemberID == "" {
		if held := e.staticMember(*r.InstanceID); held != nil && len(e.members) < int(s.cfg.MaxSize) &&
			s.downgrades(g.consumer, []string{held.id}, 1) {
			return s.replaceAndDowngrade(g, held, r, now, respond)
		}
	}
	before, refused := e.joiner(r, id)
	if refused != nil {
		return fail(refused, "")
	}
	updated := before.joined(r, subscription)
	e.refresh(e.setMetadata(updated))
	e.assign()
	owned := e.assignmentByID(subscription.OwnedPartitions)
	updated = e.reconcile(updated, &owned)
	return coordinator.Result{Records: e.records, Done: func(now time.Time, err error) coordinator.Result {
		if err != nil {
			return fail(errorOf(err), id)
		}
		s.joinedClassic(g.id, updated, now)
		protocolType, protocol := "consumer", updated.classic.protocols[0].Name
		answer := kmsg.NewPtrJoinGroupResponse()
		answer.Generation = updated.epoch
		answer.ProtocolType = &protocolType
		answer.Protocol = &protocol
		answer.MemberID = id
		respond(answer)
		return coordinator.Result{}
	}}
}

// accepts reports whether a classic member may join. It must support a protocol that all other classic members
// support.
func (c *consumerGroup) accepts(r *JoinRequest) bool {
	if len(c.members) == 0 {
		return true
	}
	return r.ProtocolType == "consumer" && slices.ContainsFunc(r.Protocols, func(p Protocol) bool {
		for _, m := range c.members {
			if m.classic != nil && !m.classic.supports(p.Name) {
				return false
			}
		}
		return true
	})
}

func (m *classicMember) supports(protocol string) bool {
	return slices.ContainsFunc(m.protocols, func(p Protocol) bool { return p.Name == protocol })
}

// joiner returns the current state of a member that joins with the classic protocol, or a new
// member.
func (e *edit) joiner(r *JoinRequest, id string) (*consumerMember, *kerr.Error) {
	if r.InstanceID == nil {
		if m := e.members[id]; m != nil {
			return m, nil
		}
		return &consumerMember{id: id}, nil
	}
	held := e.staticMember(*r.InstanceID)
	switch {
	case held == nil && r.MemberID == "":
		return &consumerMember{id: id}, nil
	case held == nil:
		return nil, kerr.UnknownMemberID
	case r.MemberID != "" && held.id != id:
		return nil, kerr.FencedInstanceID
	case r.MemberID != "":
		return held, nil
	}
	return e.replace(held, id), nil
}

// joined returns a copy of m, updated from its JoinGroup request.
func (m *consumerMember) joined(r *JoinRequest, s *memberSubscription) *consumerMember {
	next := *m
	next.clientID = r.ClientID
	next.clientHost = r.ClientHost
	next.instanceID = cmp.Or(r.InstanceID, m.instanceID)
	next.rackID = cmp.Or(s.Rack, m.rackID)
	next.rebalanceTimeout = time.Duration(r.RebalanceTimeoutMillis) * time.Millisecond
	next.topics = slices.Compact(slices.Sorted(slices.Values(s.Topics)))
	next.classic = &classicMember{sessionTimeout: time.Duration(r.SessionTimeoutMillis) * time.Millisecond, protocols: r.Protocols}
	return &next
}

// joinedClassic renews the session of a classic member that has just joined, and sets the deadline for its SyncGroup
// request.
func (s *Shard) joinedClassic(groupID string, m *consumerMember, now time.Time) {
	g := s.groups[groupID]
	if g == nil || g.consumer == nil || g.consumer.alive[m.id] == nil {
		return
	}
	l := g.consumer.alive[m.id]
	l.expires = now.Add(m.classic.sessionTimeout)
	l.joinBy = time.Time{}
	l.syncBy = now.Add(max(m.rebalanceTimeout, time.Second))
	s.sooner(g, l.expires)
	s.sooner(g, l.syncBy)
}

// classicSender looks up the classic member that sent a request, and checks its generation.
func (c *consumerGroup) classicSender(id string, instanceID *string, generation int32) (*consumerMember, *kerr.Error) {
	if err := c.static.check(id, instanceID); err != nil {
		return nil, err
	}
	m := c.members[id]
	switch {
	case m == nil || m.classic == nil:
		return nil, kerr.UnknownMemberID
	case m.epoch != generation:
		return nil, kerr.IllegalGeneration
	}
	return m, nil
}

// syncConsumers handles SyncGroup for a group of the consumer protocol.
func (s *Shard) syncConsumers(g *group, r *kmsg.SyncGroupRequest, now time.Time, respond func(*kmsg.SyncGroupResponse),
	fail func(*kerr.Error) coordinator.Result) coordinator.Result {
	c := g.consumer
	m, err := c.classicSender(r.MemberID, r.InstanceID, r.Generation)
	if err != nil {
		return fail(err)
	}
	wrongType := r.ProtocolType != nil && *r.ProtocolType != "consumer"
	wrongProtocol := r.Protocol != nil && *r.Protocol != m.classic.protocols[0].Name
	if wrongType || wrongProtocol {
		return fail(kerr.InconsistentGroupProtocol)
	}
	if c.epoch > m.epoch && m.state != memberUnrevoked {
		s.joinAgain(g, m, now)
		return fail(kerr.RebalanceInProgress)
	}
	if l := c.alive[m.id]; l != nil {
		l.expires = now.Add(m.classic.sessionTimeout)
		l.syncBy = time.Time{}
	}
	protocolType, protocol := "consumer", m.classic.protocols[0].Name
	answer := &kmsg.SyncGroupResponse{ProtocolType: &protocolType, Protocol: &protocol, MemberAssignment: s.classicAssignment(m, m.assigned)}
	return coordinator.Result{Done: done(func(err *kerr.Error) {
		if err != nil {
			answer = syncError(err)
		}
		respond(answer)
	})}
}

// heartbeatConsumers handles a classic Heartbeat request sent to a consumer-protocol group. The member is told to
// rejoin if the group epoch has advanced, if it must revoke partitions, or if the partitions it was waiting for have
// been released.
func (s *Shard) heartbeatConsumers(g *group, memberID string, instanceID *string, generation int32, now time.Time) *kerr.Error {
	c := g.consumer
	m, err := c.classicSender(memberID, instanceID, generation)
	if err != nil {
		return err
	}
	if l := c.alive[m.id]; l != nil {
		l.expires = now.Add(m.classic.sessionTimeout)
	}
	canTakeReleased := m.state == memberUnreleased && !c.waits(m)
	if m.epoch < c.epoch || m.state == memberUnrevoked || canTakeReleased {
		s.joinAgain(g, m, now)
		return kerr.RebalanceInProgress
	}
	return nil
}

// waits reports whether another member still owns a partition in m's target assignment.
func (c *consumerGroup) waits(m *consumerMember) bool {
	_, missing := c.targets[m.id].split(m.assigned.has)
	unreleased, _ := missing.split(c.owners.has)
	return len(unreleased) > 0
}

// joinAgain sets the deadline for the member's next JoinGroup request, unless one is already set.
func (s *Shard) joinAgain(g *group, m *consumerMember, now time.Time) {
	if l := g.consumer.alive[m.id]; l != nil && l.joinBy.IsZero() {
		l.joinBy = now.Add(max(m.rebalanceTimeout, time.Second))
		s.sooner(g, l.joinBy)
	}
}
