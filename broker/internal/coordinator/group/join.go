package group

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
)

// Join handles JoinGroup. It calls respond when the rebalance ends, possibly at once.
func (s *Shard) Join(r *JoinRequest, now time.Time, respond func(*kmsg.JoinGroupResponse)) coordinator.Result {
	fail := func(err *kerr.Error, memberID string) coordinator.Result {
		return refused(err, func(err *kerr.Error) { respond(joinError(err, memberID)) })
	}
	session := time.Duration(r.SessionTimeoutMillis) * time.Millisecond
	switch {
	case r.Group == "":
		return fail(kerr.InvalidGroupID, r.MemberID)
	case session < s.cfg.MinSessionTimeout || session > s.cfg.MaxSessionTimeout:
		return fail(kerr.InvalidSessionTimeout, r.MemberID)
	}
	g := s.groups[r.Group]
	if g != nil && g.consumer != nil {
		return s.joinConsumers(g, r, now, respond, fail)
	}
	if g == nil {
		if r.MemberID != "" {
			return fail(kerr.UnknownMemberID, r.MemberID)
		}
		if r.ProtocolType == "" || len(r.Protocols) == 0 {
			return fail(kerr.InconsistentGroupProtocol, r.MemberID)
		}
		g = s.group(r.Group)
	}
	defer s.scheduleJoin(g, g.state, g.generation, now.Add(min(session, newMemberJoinTimeout)))
	// Existing members keep their place, even if the limit was lowered. This differs from Kafka, where a newcomer can
	// displace a member by joining the rebalance first.
	if g.members[g.static.placeOf(r.MemberID, r.InstanceID)] == nil && len(g.members) >= int(s.cfg.MaxSize) {
		fail(kerr.GroupMaxSizeReached, "")
		delete(g.pending, r.MemberID)
		return s.maybeCompleteJoin(g, now)
	}
	if r.MemberID == "" {
		return s.joinUnknown(g, r, now, respond, fail)
	}
	return s.joinKnown(g, r, now, respond, fail)
}

// scheduleJoin updates the group's deadline after a join. state and generation are the group's values before the
// join, and earliest is the soonest that the joining member can expire. The other members are only scanned if the
// state or generation has changed.
func (s *Shard) scheduleJoin(g *group, state State, generation int32, earliest time.Time) {
	if g.state != state || g.generation != generation {
		s.schedule(g)
		return
	}
	s.sooner(g, earliest)
	if !g.joinBy.IsZero() {
		s.sooner(g, g.joinBy)
	}
}

type joinFail func(err *kerr.Error, memberID string) coordinator.Result

func (s *Shard) joinUnknown(g *group, r *JoinRequest, now time.Time, respond func(*kmsg.JoinGroupResponse), fail joinFail) coordinator.Result {
	if !g.accepts(r.ProtocolType, r.Protocols) {
		return fail(kerr.InconsistentGroupProtocol, "")
	}
	prefix := r.ClientID
	if r.InstanceID != nil {
		prefix = *r.InstanceID
	}
	id := s.newMemberID(prefix)
	if r.InstanceID != nil {
		if old, ok := g.static[*r.InstanceID]; ok {
			return s.replaceStatic(g, g.members[old], id, r, now, respond)
		}
		return s.addMember(g, id, r, now, respond)
	}
	if r.Version >= 4 {
		g.pending[id] = now.Add(time.Duration(r.SessionTimeoutMillis) * time.Millisecond)
		return fail(kerr.MemberIDRequired, id)
	}
	return s.addMember(g, id, r, now, respond)
}

// newMemberID returns a unique member ID that starts with prefix. The prefix is truncated if the ID wouldn't fit in a
// protocol string.
func (s *Shard) newMemberID(prefix string) string {
	suffix := "-" + s.cfg.NewID()
	return prefix[:min(len(prefix), math.MaxInt16-len(suffix))] + suffix
}

func (s *Shard) joinKnown(g *group, r *JoinRequest, now time.Time, respond func(*kmsg.JoinGroupResponse), fail joinFail) coordinator.Result {
	m := g.members[r.MemberID]
	if !g.accepts(r.ProtocolType, r.Protocols) {
		return fail(kerr.InconsistentGroupProtocol, r.MemberID)
	}
	if _, ok := g.pending[r.MemberID]; ok && r.InstanceID == nil {
		return s.addMember(g, r.MemberID, r, now, respond)
	}
	if err := g.static.check(r.MemberID, r.InstanceID); err != nil {
		return fail(err, r.MemberID)
	}
	if m == nil {
		return fail(kerr.UnknownMemberID, r.MemberID)
	}
	same := m.sameProtocols(r.Protocols)
	switch {
	case g.state == Empty || g.state == Dead:
		return fail(kerr.UnknownMemberID, r.MemberID)
	case g.state == CompletingRebalance && same,
		// A member that rejoins unchanged is just sent the current generation again. The exception is a stable group's
		// leader, which rejoins in order to request a rebalance.
		g.state == Stable && same && m.id != g.leader:
		m.heard(now)
		respond(g.joinAnswer(m))
		return coordinator.Result{}
	}
	return s.updateMember(g, m, r, now, respond)
}

func (s *Shard) addMember(g *group, id string, r *JoinRequest, now time.Time, respond func(*kmsg.JoinGroupResponse)) coordinator.Result {
	delete(g.pending, id)
	m := &member{id: id, instanceID: r.InstanceID, isNew: true}
	if len(g.members) == 0 {
		g.protocolType = r.ProtocolType
	}
	g.add(m)
	g.update(m, r)
	m.expires = now.Add(newMemberJoinTimeout)
	if g.state == PreparingRebalance && g.initial {
		g.newMember = true
	}
	return s.joinWithNewID(g, m, now, respond)
}

func (s *Shard) updateMember(g *group, m *member, r *JoinRequest, now time.Time, respond func(*kmsg.JoinGroupResponse)) coordinator.Result {
	g.answerJoin(m, joinError(kerr.UnknownMemberID, m.id)) // answers an older request of the same member
	g.update(m, r)
	g.awaitJoin(m, respond)
	m.heard(now)
	return s.maybeRebalance(g, now)
}

// replaceStatic gives a restarted static member its old place (KIP-345). If the group is stable and
// its protocol does not change, the other members do not notice.
func (s *Shard) replaceStatic(g *group, m *member, id string, r *JoinRequest, now time.Time, respond func(*kmsg.JoinGroupResponse)) coordinator.Result {
	oldID := m.id
	wasLeader := g.leader == m.id
	g.answerJoin(m, joinError(kerr.FencedInstanceID, oldID))
	m.answerSync(syncError(kerr.FencedInstanceID))
	delete(g.members, oldID)
	m.id = id
	g.update(m, r)
	m.heard(now)
	g.members[id] = m
	g.static[*m.instanceID] = id
	if wasLeader {
		g.leader = id
	}
	if g.state != Stable || g.choose() != g.protocol {
		return s.joinWithNewID(g, m, now, respond)
	}
	generation := g.generation
	return coordinator.Result{
		Records: []coordinator.Record{groupRecord(g.id, g.value())},
		Done: func(_ time.Time, err error) coordinator.Result {
			switch refusal := g.placeLost(m, id, err); {
			case refusal != nil:
				respond(joinError(refusal, id))
			case g.generation != generation:
				respond(joinError(kerr.UnknownMemberID, id))
			default:
				respond(s.rejoinAnswer(g, m, r, wasLeader, oldID))
			}
			return coordinator.Result{}
		},
	}
}

// joinWithNewID adds a member that was just given a new member ID to the next generation. If the group's latest
// record lists this static member under its previous ID, an updated record is written first. Otherwise, after a
// failover, the coordinator would fence this member and accept its predecessor.
func (s *Shard) joinWithNewID(g *group, m *member, now time.Time, respond func(*kmsg.JoinGroupResponse)) coordinator.Result {
	if m.instanceID == nil {
		g.awaitJoin(m, respond)
		return s.maybeRebalance(g, now)
	}
	if g.state != PreparingRebalance {
		s.prepare(g, now) // other members can join in the meantime
	}
	id := m.id
	return coordinator.Result{
		Records: g.withNewID(m),
		Done: func(now time.Time, err error) coordinator.Result {
			defer s.schedule(g)
			refusal := g.placeLost(m, id, err)
			switch {
			case refusal != nil:
			case s.unloaded:
				refusal = kerr.NotCoordinator
			case m.joining != nil:
				refusal = kerr.UnknownMemberID // a newer JoinGroup from this member is already waiting, so reject this one
			default:
				g.awaitJoin(m, respond)
				return s.maybeRebalance(g, now)
			}
			respond(joinError(refusal, id))
			if !m.isNew || m.joining != nil || g.members[id] != m {
				return coordinator.Result{}
			}
			g.remove(m) // the new member never entered a generation, so it can simply be dropped
			return s.afterRemoval(g, now)
		},
	}
}

// placeLost returns an error if a static member was replaced or removed while its new ID was being stored, or if the
// append failed with err.
func (g *group) placeLost(m *member, id string, err error) *kerr.Error {
	switch {
	case err != nil:
		return errorOf(err)
	case m.id != id:
		return kerr.FencedInstanceID
	case g.members[id] != m:
		return kerr.UnknownMemberID
	}
	return nil
}

// rejoinAnswer returns the JoinGroup response for a restarted static member. If the member was the leader, it must be
// kept from computing a new assignment. Newer clients are sent SkipAssignment (KIP-814). Older clients are told that
// their previous member ID is still the leader.
func (s *Shard) rejoinAnswer(g *group, m *member, r *JoinRequest, wasLeader bool, oldID string) *kmsg.JoinGroupResponse {
	answer := g.joinAnswer(m)
	if !wasLeader {
		return answer
	}
	if r.Version >= 9 {
		answer.SkipAssignment = true
		return answer
	}
	answer.LeaderID = oldID
	answer.Members = nil
	return answer
}
