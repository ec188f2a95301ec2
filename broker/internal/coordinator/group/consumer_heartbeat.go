package group

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// ConsumerHeartbeatRequest is a ConsumerGroupHeartbeat request with its sender. A nil field has not
// changed since the last request.
type ConsumerHeartbeatRequest struct {
	*kmsg.ConsumerGroupHeartbeatRequest
	ClientID, ClientHost string
	Owned                *assignment // the request's Topics field, decoded
	Describable          Describable // required with Config.Authorize
}

// check refuses invalid requests.
func (r *ConsumerHeartbeatRequest) check(assignors []string) *kerr.Error {
	empty := func(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }
	switch {
	case r.MemberID == "" && (r.Version >= 1 || r.MemberEpoch != 0):
		return wire.Errorf(kerr.InvalidRequest, "the member id is empty")
	case strings.TrimSpace(r.Group) == "":
		return wire.Errorf(kerr.InvalidRequest, "the group id is empty")
	case empty(r.InstanceID):
		return wire.Errorf(kerr.InvalidRequest, "the instance id is empty")
	case empty(r.RackID):
		return wire.Errorf(kerr.InvalidRequest, "the rack id is empty")
	case r.MemberEpoch < leaveStaticEpoch:
		return wire.Errorf(kerr.InvalidRequest, "invalid member epoch %d", r.MemberEpoch)
	case r.MemberEpoch == 0 && r.RebalanceTimeoutMillis == -1:
		return wire.Errorf(kerr.InvalidRequest, "the rebalance timeout is missing: a joining member must send it")
	case r.MemberEpoch == 0 && (r.Owned == nil || len(*r.Owned) > 0):
		return wire.Errorf(kerr.InvalidRequest, "a joining member must send an empty list of partitions")
	case r.MemberEpoch == 0 && r.SubscribedTopicNames == nil && orEmpty(r.SubscribedTopicRegex) == "":
		return wire.Errorf(kerr.InvalidRequest, "the subscription is missing: a joining member must send topics or a regular expression")
	case r.ServerAssignor != nil && !slices.Contains(assignors, *r.ServerAssignor):
		return wire.Errorf(kerr.UnsupportedAssignor, "unsupported assignor %q: use one of %s", *r.ServerAssignor, strings.Join(assignors, ", "))
	}
	return nil
}

// ConsumerHeartbeat handles ConsumerGroupHeartbeat (KIP-848).
func (s *Shard) ConsumerHeartbeat(r *ConsumerHeartbeatRequest, now time.Time, respond func(*kmsg.ConsumerGroupHeartbeatResponse)) coordinator.Result {
	fail := func(refusal *kerr.Error) coordinator.Result {
		return refused(refusal, func(err *kerr.Error) {
			answer := r.failure(err)
			if err == refusal {
				answer.ErrorMessage = &err.Description
			}
			respond(answer)
		})
	}
	if err := r.check(s.cfg.ConsumerAssignors); err != nil {
		return fail(err)
	}
	handle := s.consumerBeat
	if r.MemberEpoch < 0 {
		handle = s.consumerLeave
	}
	answer := r.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	result, err := handle(r, answer, now)
	if err != nil {
		return fail(err)
	}
	return thenRespond(result, func(err *kerr.Error) {
		if err != nil {
			answer = r.failure(err)
		}
		respond(answer)
	})
}

// failure returns a response that has nothing but an error code.
func (r *ConsumerHeartbeatRequest) failure(err *kerr.Error) *kmsg.ConsumerGroupHeartbeatResponse {
	answer := r.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	answer.ErrorCode = err.Code
	return answer
}

// consumerEdit starts an edit of the group named in a heartbeat. If create is set, a missing group is created, an
// empty classic group is replaced, and a classic group with members is upgraded if possible.
func (s *Shard) consumerEdit(groupID string, create bool, now time.Time) (*edit, *kerr.Error) {
	g := s.groups[groupID]
	switch {
	case g != nil && g.consumer != nil:
		return s.edit(g, now), nil
	case !create:
		return nil, wire.Errorf(kerr.GroupIDNotFound, "unknown consumer group %q", groupID)
	case g == nil:
		return s.edit(newGroup(groupID), now), nil
	case len(g.members) > 0:
		return s.upgrade(g, now)
	}
	e := s.edit(g, now)
	if g.generation > 0 || g.protocolType != "" {
		e.add(coordinator.Record{Key: groupKey(groupID)})
	}
	return e, nil
}

// consumerBeat handles a heartbeat from a member that is joining or staying in the group, and fills in answer.
func (s *Shard) consumerBeat(r *ConsumerHeartbeatRequest, answer *kmsg.ConsumerGroupHeartbeatResponse, now time.Time) (coordinator.Result, *kerr.Error) {
	var nothing coordinator.Result
	joining := r.MemberEpoch == 0
	e, err := s.consumerEdit(r.Group, joining, now)
	if err != nil {
		return nothing, err
	}
	id := r.MemberID
	isNew := e.members[id] == nil && (r.InstanceID == nil || e.staticMember(*r.InstanceID) == nil)
	if len(e.members) >= int(s.cfg.ConsumerMaxSize) && isNew {
		return nothing, wire.Errorf(kerr.GroupMaxSizeReached, "group %s is full (%d members)", r.Group, s.cfg.ConsumerMaxSize)
	}
	if id == "" {
		id = s.cfg.NewID()
	}
	before, err := e.sender(r, id)
	if err != nil {
		return nothing, err
	}
	updated, err := before.with(r)
	if err != nil {
		return nothing, err
	}
	bump := e.setMetadata(updated) || e.epoch == 0
	e.notePermissions(before, updated, r.Describable)
	e.refresh(bump)
	if !e.postponesAssignment() || !e.subscribesToTarget(updated) {
		e.assign()
	}
	updated = e.reconcile(updated, r.Owned)
	s.consumerHeard(e.group, id, now)
	answer.MemberID = &id
	answer.MemberEpoch = updated.epoch
	answer.HeartbeatIntervalMillis = int32(s.cfg.times(r.Group).Heartbeat.Milliseconds())
	full := r.RebalanceTimeoutMillis != -1 && (r.SubscribedTopicNames != nil || r.SubscribedTopicRegex != nil) && r.Owned != nil
	if joining || full || !updated.assigned.equal(before.assigned) {
		answer.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{} // it stays nil if the member already knows it
		for _, topicID := range updated.assigned.topics() {
			topic := kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: topicID, Partitions: updated.assigned[topicID]}
			answer.Assignment.Topics = append(answer.Assignment.Topics, topic)
		}
	}
	return coordinator.Result{Records: e.records}, nil
}

// sender returns the current state of the member that sent a heartbeat, or a new member. A
// returning static member replaces the one that left.
func (e *edit) sender(r *ConsumerHeartbeatRequest, id string) (*consumerMember, *kerr.Error) {
	joining := r.MemberEpoch == 0
	if r.InstanceID == nil {
		m := e.members[id]
		if m == nil && joining {
			return &consumerMember{id: id}, nil
		}
		return m, e.checkEpoch(m, r)
	}
	held := e.staticMember(*r.InstanceID)
	switch {
	case held == nil && joining:
		return &consumerMember{id: id}, nil
	case held == nil:
		return nil, wire.Errorf(kerr.UnknownMemberID, "no member has the instance id %s", *r.InstanceID)
	case !joining && held.id != id:
		return nil, wire.Errorf(kerr.FencedInstanceID, "another member has the instance id %s", *r.InstanceID)
	case !joining:
		return held, e.checkEpoch(held, r)
	case held.epoch != leaveStaticEpoch && held.classic == nil:
		return nil, wire.Errorf(kerr.UnreleasedInstanceID, "the member with the instance id %s has not left", *r.InstanceID)
	}
	return e.replace(held, id), nil
}

func (e *edit) staticMember(instanceID string) *consumerMember {
	if c := e.group.consumer; c != nil {
		if id, ok := c.static[instanceID]; ok {
			return e.members[id]
		}
		return nil
	}
	for _, m := range e.members { // the group is still classic and has no index of static members, so scan the edit's members
		if m.instanceID != nil && *m.instanceID == instanceID {
			return m
		}
	}
	return nil
}

// checkEpoch refuses a member with the wrong epoch. A member may be one epoch behind, because the
// last response may have been lost.
func (e *edit) checkEpoch(m *consumerMember, r *ConsumerHeartbeatRequest) *kerr.Error {
	switch {
	case m == nil:
		return wire.Errorf(kerr.UnknownMemberID, "member %s is not in the group", r.MemberID)
	case r.MemberEpoch > m.epoch:
		return wire.Errorf(kerr.FencedMemberEpoch, "invalid member epoch %d, expected %d", r.MemberEpoch, m.epoch)
	case r.MemberEpoch < m.epoch && !r.retriesAfterLostResponse(m):
		return wire.Errorf(kerr.FencedMemberEpoch, "outdated member epoch %d, expected %d", r.MemberEpoch, m.epoch)
	}
	return nil
}

// retriesAfterLostResponse reports whether the request can come from a member that missed the response with its new
// epoch: it has the previous epoch, and owns only partitions that are still assigned to it.
func (r *ConsumerHeartbeatRequest) retriesAfterLostResponse(m *consumerMember) bool {
	return r.MemberEpoch == m.previousEpoch && r.Owned != nil && r.Owned.subsetOf(m.assigned)
}

// with returns a copy of m, updated from its heartbeat.
func (m *consumerMember) with(r *ConsumerHeartbeatRequest) (*consumerMember, *kerr.Error) {
	next := *m
	next.clientID = r.ClientID
	next.clientHost = r.ClientHost
	next.classic = nil
	next.instanceID = cmp.Or(r.InstanceID, m.instanceID)
	next.rackID = cmp.Or(r.RackID, m.rackID)
	next.assignor = cmp.Or(r.ServerAssignor, m.assignor)
	if r.RebalanceTimeoutMillis != -1 {
		next.rebalanceTimeout = time.Duration(r.RebalanceTimeoutMillis) * time.Millisecond
	}
	if r.SubscribedTopicNames != nil {
		next.topics = slices.Compact(slices.Sorted(slices.Values(r.SubscribedTopicNames)))
	}
	if r.SubscribedTopicRegex != nil && *r.SubscribedTopicRegex != m.regex {
		next.regex = *r.SubscribedTopicRegex
		if _, err := compileRegex(next.regex); err != nil {
			return nil, wire.Errorf(kerr.InvalidRegularExpression, "invalid regular expression %q: %v", next.regex, err)
		}
	}
	return &next, nil
}

// errStaticLeave is the error for a dynamic member that sends the leave epoch reserved for static members.
var errStaticLeave = wire.Errorf(kerr.InvalidRequest, "the instance id is missing: only static members leave with epoch %d", leaveStaticEpoch)

// consumerLeave handles a heartbeat from a member that is leaving, and fills in answer.
//
// Unlike Kafka, Leat doesn't require a static member to include its instance ID, because franz-go 1.22 omits it. On
// Kafka, such a member can't rejoin until its old session expires.
func (s *Shard) consumerLeave(r *ConsumerHeartbeatRequest, answer *kmsg.ConsumerGroupHeartbeatResponse, now time.Time) (coordinator.Result, *kerr.Error) {
	var nothing coordinator.Result
	answer.MemberID = &r.MemberID
	answer.MemberEpoch = r.MemberEpoch
	e, err := s.consumerEdit(r.Group, false, now)
	if err != nil {
		if r.MemberEpoch == leaveStaticEpoch && r.InstanceID == nil {
			err = errStaticLeave
		}
		return nothing, err
	}
	m := e.members[r.MemberID]
	if r.InstanceID != nil {
		m = e.staticMember(*r.InstanceID)
	}
	isStatic := r.InstanceID != nil || (m != nil && m.instanceID != nil)
	switch {
	case r.MemberEpoch == leaveStaticEpoch && !isStatic:
		return nothing, errStaticLeave
	case m == nil:
		return nothing, wire.Errorf(kerr.UnknownMemberID, "member %s is not in the group", r.MemberID)
	case m.id != r.MemberID:
		return nothing, wire.Errorf(kerr.FencedInstanceID, "another member has the instance id %s", *r.InstanceID)
	case r.MemberEpoch == leaveStaticEpoch:
		away := *m
		away.epoch = leaveStaticEpoch
		away.revoking = nil
		e.setAssignment(&away)
		return coordinator.Result{Records: e.records}, nil
	}
	return s.fenceConsumers(e, []string{m.id}), nil
}

// fence removes members from the group. Their partitions are reassigned when the remaining members send their next
// heartbeats.
func (e *edit) fence(ids ...string) {
	for _, id := range ids {
		e.remove(id)
	}
	e.refresh(true)
}

// consumerHeard extends the session of a member. The session of a new member begins when its record
// is replayed.
func (s *Shard) consumerHeard(g *group, id string, now time.Time) {
	if g.consumer == nil {
		return
	}
	if l := g.consumer.alive[id]; l != nil {
		l.expires = now.Add(s.cfg.times(g.id).Session)
		s.sooner(g, l.expires) // the group's session timeout may have been shortened
	}
}

// armMember sets the deadlines of a member after one of its records was replayed.
func (s *Shard) armMember(g *group, kind int16, id string, now time.Time) {
	c := g.consumer
	m := c.members[id]
	if (kind != memberKind && kind != assignmentKind) || m == nil {
		return
	}
	l := c.alive[id]
	if l == nil {
		l = &liveness{}
		c.alive[id] = l
	}
	if kind == memberKind {
		l.expires = now.Add(s.sessionOf(g, m))
		s.sooner(g, l.expires)
		return
	}
	switch {
	case m.epoch == leaveStaticEpoch:
		// A static member that left temporarily sends no heartbeats. Its session counts from when it left, because otherwise
		// repeated failovers could keep it alive forever. That time may be in the future if it came from a clock that was
		// ahead.
		left := m.left
		if left.After(now) {
			left = now
		}
		l.revokeBy = time.Time{}
		l.expires = left.Add(s.sessionOf(g, m))
		s.sooner(g, l.expires)
	case m.state != memberUnrevoked:
		l.revokeBy = time.Time{}
	case l.revokeBy.IsZero() || l.revokeEpoch != m.epoch:
		l.revokeBy = now.Add(m.rebalanceTimeout)
		l.revokeEpoch = m.epoch
		s.sooner(g, l.revokeBy)
	}
}

func (s *Shard) sessionOf(g *group, m *consumerMember) time.Duration {
	if m.classic != nil {
		return m.classic.sessionTimeout
	}
	return s.cfg.times(g.id).Session
}

// expireConsumers fences the members whose deadlines have passed.
func (s *Shard) expireConsumers(g *group, now time.Time) coordinator.Result {
	c := g.consumer
	due := func(t time.Time) bool { return !t.IsZero() && !t.After(now) }
	var gone []string
	for _, id := range c.sortedIDs() {
		l := c.alive[id]
		if l == nil {
			continue
		}
		if due(l.expires) || due(l.revokeBy) || due(l.joinBy) || due(l.syncBy) {
			gone = append(gone, id)
			delete(c.alive, id)
		}
	}
	if len(gone) == 0 {
		return coordinator.Result{}
	}
	return s.fenceConsumers(s.edit(g, now), gone)
}

// loadedConsumers starts every member's session after the group has been loaded.
func (s *Shard) loadedConsumers(g *group, now time.Time) {
	for _, id := range g.consumer.sortedIDs() {
		s.armMember(g, memberKind, id, now)
		s.armMember(g, assignmentKind, id, now)
	}
}
