package group

import (
	"bytes"
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
)

// maybeRebalance starts a join phase if none is in progress, and completes the phase if all members have joined.
func (s *Shard) maybeRebalance(g *group, now time.Time) coordinator.Result {
	if g.state != PreparingRebalance {
		s.prepare(g, now)
	}
	return s.maybeCompleteJoin(g, now)
}

func (s *Shard) prepare(g *group, now time.Time) {
	if g.state == CompletingRebalance {
		for _, m := range g.sorted() {
			m.assignment = nil
			m.answerSync(syncError(kerr.RebalanceInProgress))
			m.heard(now)
		}
	}
	for _, m := range g.members {
		m.syncPending = false
	}
	g.syncBy = time.Time{}
	timeout := g.rebalanceTimeout()
	g.initial = g.state == Empty
	if g.initial {
		g.newMember = false
		wait := min(s.cfg.InitialRebalanceDelay, timeout)
		g.initialLeft = timeout - wait
		g.joinBy = now.Add(wait)
	} else {
		g.joinBy = now.Add(timeout)
	}
	g.become(PreparingRebalance, now)
}

// maybeCompleteJoin ends the join phase if all members have joined. The initial delay of an empty
// group is never shortened.
func (s *Shard) maybeCompleteJoin(g *group, now time.Time) coordinator.Result {
	if g.state != PreparingRebalance || !g.allJoined() {
		return coordinator.Result{}
	}
	if g.initial && now.Before(g.joinBy) {
		return coordinator.Result{}
	}
	return s.completeJoin(g, now)
}

// joinTimeout ends the join phase, or extends the initial delay.
func (s *Shard) joinTimeout(g *group, now time.Time) coordinator.Result {
	if g.initial && g.newMember && g.initialLeft > 0 {
		wait := min(s.cfg.InitialRebalanceDelay, g.initialLeft)
		g.initialLeft -= wait
		g.newMember = false
		g.joinBy = now.Add(wait)
		return coordinator.Result{}
	}
	return s.completeJoin(g, now)
}

// completeJoin starts the next generation with the members that have joined. It removes dynamic
// members that have not. Static members stay, because they may return.
func (s *Shard) completeJoin(g *group, now time.Time) coordinator.Result {
	anyJoined := false
	for _, m := range g.sorted() {
		switch {
		case m.joining != nil:
			anyJoined = true
		case m.instanceID == nil:
			g.remove(m)
		}
	}
	if len(g.members) > 0 && !anyJoined {
		// Only static members remain, and all are away. Wait for them until their sessions end.
		g.joinBy = now.Add(max(g.rebalanceTimeout(), time.Second))
		g.initial = false
		return coordinator.Result{}
	}
	g.joinBy = time.Time{}
	g.initial = false
	g.generation++
	if len(g.members) == 0 {
		g.protocol = ""
		g.leader = ""
		g.become(Empty, now)
		return coordinator.Result{Records: []coordinator.Record{groupRecord(g.id, g.value())}}
	}
	if leader := g.members[g.leader]; leader == nil || leader.joining == nil {
		for _, m := range g.sorted() {
			if m.joining != nil {
				g.leader = m.id
				break
			}
		}
	}
	g.protocol = g.choose()
	g.become(CompletingRebalance, now)
	g.syncBy = now.Add(g.rebalanceTimeout())
	for _, m := range g.sorted() {
		m.isNew = false
		m.heard(now)
		m.syncPending = true
		g.answerJoin(m, g.joinAnswer(m))
	}
	return coordinator.Result{}
}

func (s *Shard) Sync(r *kmsg.SyncGroupRequest, now time.Time, respond func(*kmsg.SyncGroupResponse)) coordinator.Result {
	fail := func(err *kerr.Error) coordinator.Result {
		return refused(err, func(err *kerr.Error) { respond(syncError(err)) })
	}
	if r.Group == "" {
		return fail(kerr.InvalidGroupID)
	}
	g := s.groups[r.Group]
	if g == nil {
		return fail(kerr.UnknownMemberID)
	}
	if g.consumer != nil {
		return s.syncConsumers(g, r, now, respond, fail)
	}
	m, err := g.validate(r.MemberID, r.InstanceID, r.Generation)
	if err != nil {
		return fail(err)
	}
	wrongType := r.ProtocolType != nil && *r.ProtocolType != g.protocolType
	wrongProtocol := r.Protocol != nil && *r.Protocol != g.protocol
	if wrongType || wrongProtocol {
		return fail(kerr.InconsistentGroupProtocol)
	}
	// No need to reschedule: the group's deadline can only move later here, and is recomputed when its timer fires.
	switch g.state {
	case PreparingRebalance:
		return fail(kerr.RebalanceInProgress)
	case Stable:
		m.syncPending = false
		m.heard(now)
		respond(g.syncAnswer(m))
		return coordinator.Result{}
	case CompletingRebalance:
	default:
		return fail(kerr.UnknownMemberID)
	}
	m.heard(now)
	m.answerSync(syncError(kerr.RebalanceInProgress)) // answers an older request of the same member
	m.syncing = respond
	m.syncPending = false
	if m.id != g.leader {
		return coordinator.Result{}
	}
	assignments := make(map[string][]byte, len(r.GroupAssignment))
	for _, a := range r.GroupAssignment {
		assignments[a.MemberID] = bytes.Clone(a.MemberAssignment)
	}
	return s.assign(g, assignments, now)
}

// assign stores the assignment of the leader and then sends it to the members.
func (s *Shard) assign(g *group, assignments map[string][]byte, now time.Time) coordinator.Result {
	generation := g.generation
	value := g.value()
	for i, m := range value.Members {
		value.Members[i].Assignment = assignments[m.MemberID]
	}
	return coordinator.Result{
		Records: []coordinator.Record{groupRecord(g.id, value)},
		Done: func(now time.Time, err error) coordinator.Result {
			if g.state != CompletingRebalance || g.generation != generation {
				return coordinator.Result{} // another rebalance has begun, and its members will sync again
			}
			defer s.schedule(g)
			if err != nil {
				for _, m := range g.sorted() {
					m.answerSync(syncError(errorOf(err)))
				}
				return s.maybeRebalance(g, now)
			}
			for _, m := range g.sorted() {
				m.assignment = assignments[m.id]
				if m.syncing != nil {
					m.heard(now)
					m.answerSync(g.syncAnswer(m))
				}
			}
			g.become(Stable, now)
			return coordinator.Result{}
		},
	}
}

func (s *Shard) Heartbeat(groupID, memberID string, instanceID *string, generation int32, now time.Time) *kerr.Error {
	if groupID == "" {
		return kerr.InvalidGroupID
	}
	g := s.groups[groupID]
	if g == nil {
		return kerr.UnknownMemberID
	}
	if g.consumer != nil {
		return s.heartbeatConsumers(g, memberID, instanceID, generation, now)
	}
	m, err := g.validate(memberID, instanceID, generation)
	if err != nil {
		return err
	}
	switch g.state {
	case Empty, Dead:
		return kerr.UnknownMemberID
	case PreparingRebalance:
		err = kerr.RebalanceInProgress
	}
	s.heard(g, m, now)
	return err
}

// Leave handles LeaveGroup. errs has one entry per leaving member.
func (s *Shard) Leave(groupID string, leaving []kmsg.LeaveGroupRequestMember, now time.Time) (errs []*kerr.Error, result coordinator.Result) {
	g := s.groups[groupID]
	if g == nil {
		g = newGroup(groupID)
	}
	errs = make([]*kerr.Error, len(leaving))
	gone := map[string]bool{}
	for i, l := range leaving {
		id, err := g.findLeaving(l)
		switch {
		case err != nil:
			errs[i] = err
		case gone[id] && g.consumer == nil: // as in Kafka, only a classic group refuses a repeated member
			errs[i] = kerr.UnknownMemberID
		default:
			gone[id] = true
		}
	}
	switch {
	case len(gone) == 0:
	case g.consumer != nil: // administrators use LeaveGroup to remove members of both protocols
		result = s.fenceConsumers(s.edit(g, now), sortedKeys(gone))
	default:
		result = s.leave(g, gone, now)
	}
	result.Certain = true // if there is nobody to remove here, a newer coordinator may still have the members
	return errs, result
}

// findLeaving returns the ID of the member that a LeaveGroup request names.
func (g *group) findLeaving(l kmsg.LeaveGroupRequestMember) (string, *kerr.Error) {
	static := g.static
	if g.consumer != nil {
		static = g.consumer.static
	}
	id := cmp.Or(l.MemberID, static.placeOf("", l.InstanceID)) // an instance ID alone is enough
	if l.InstanceID != nil {
		return id, static.check(id, l.InstanceID)
	}
	_, isPending := g.pending[id]
	isConsumer := g.consumer != nil && g.consumer.members[id] != nil
	if !isPending && !isConsumer && g.members[id] == nil {
		return "", kerr.UnknownMemberID
	}
	return id, nil
}

// leave removes members, or IDs that have yet to join, from a classic group.
func (s *Shard) leave(g *group, ids map[string]bool, now time.Time) coordinator.Result {
	defer s.schedule(g)
	for _, id := range sortedKeys(ids) {
		delete(g.pending, id)
		if m := g.members[id]; m != nil {
			s.removeMember(g, m, kerr.UnknownMemberID)
		}
	}
	result := s.afterRemoval(g, now)
	if len(result.Records) == 0 {
		result.Records = g.withoutMembers(ids)
	}
	return result
}

// removeMember removes a member and answers its waiting requests with err.
func (s *Shard) removeMember(g *group, m *member, err *kerr.Error) {
	g.answerJoin(m, joinError(err, m.id))
	m.answerSync(syncError(err))
	g.remove(m)
}

// afterRemoval starts or advances a rebalance after members have been removed.
func (s *Shard) afterRemoval(g *group, now time.Time) coordinator.Result {
	switch g.state {
	case Stable, CompletingRebalance:
		return s.maybeRebalance(g, now)
	case PreparingRebalance:
		return s.maybeCompleteJoin(g, now)
	}
	return coordinator.Result{}
}
