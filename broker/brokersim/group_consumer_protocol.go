package brokersim

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// consumerProtocol implements the client side of KIP-848. The coordinator assigns the partitions, and members learn
// their assignment from heartbeat responses.
type consumerProtocol struct {
	*membership
	told    bool // the coordinator has the full description of the member
	changed bool // the owned partitions have changed since they were last reported
}

func (m *consumerProtocol) doubt() {
	m.told = false
	m.due = 0
}

func (m *consumerProtocol) asker(r *kmsg.OffsetFetchRequestGroup) {
	r.MemberID = &m.id
	r.MemberEpoch = m.epoch
}

func (m *consumerProtocol) begin() {
	id, _ := metadata.NewUUID(reader{m.client.c.s})
	m.id = id.String()
	m.epoch = 0
	m.told = false
	m.owned = nil
	m.due = 0
}

func (m *consumerProtocol) beat() {
	x := m.client
	s := m.client.c.s
	if s.now < m.due {
		return
	}
	asked, authority := s.now, x.c.groupCoordinator(m.checks.group)
	m.due = asked + memberHeartbeat
	response, err := x.askCoordinator(m.key(), m.heartbeat())
	if err != nil {
		m.told = false
		return
	}
	answer := response.(*kmsg.ConsumerGroupHeartbeatResponse)
	switch failure := kerr.ErrorForCode(answer.ErrorCode); {
	case moved(failure):
		x.forget(m.key())
		m.told = false
		m.due = s.now + memberHeartbeat/5
		return
	case failure == kerr.UnknownMemberID, failure == kerr.FencedMemberEpoch, failure == kerr.GroupIDNotFound:
		m.fenced()
		return
	case failure != nil:
		x.c.Fail("I6: member %s of group %s got the error %v", m.id, m.checks.group, failure)
		return
	}
	assigned, ok := m.assigned(answer.Assignment)
	if !ok {
		m.told = false
		return
	}
	m.told = true
	m.changed = false
	m.take(assigned, answer.MemberEpoch)
	m.hold(asked, authority)
}

// heartbeat builds the next heartbeat request. It contains only changes, unless the coordinator may lack the member's
// full state.
func (m *consumerProtocol) heartbeat() *kmsg.ConsumerGroupHeartbeatRequest {
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.SetVersion(1)
	r.Group = m.checks.group
	r.MemberID = m.id
	r.MemberEpoch = m.epoch
	r.RebalanceTimeoutMillis = -1
	if !m.told {
		r.RebalanceTimeoutMillis = int32(2 * SessionTimeout / time.Millisecond)
		r.SubscribedTopicNames = m.topics
	} else if !m.changed {
		return r
	}
	r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for _, tp := range m.owned {
		id := m.client.ids[tp.Topic]
		if n := len(r.Topics); n == 0 || r.Topics[n-1].TopicID != id {
			r.Topics = append(r.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: id})
		}
		t := &r.Topics[len(r.Topics)-1]
		t.Partitions = append(t.Partitions, tp.Partition)
	}
	return r
}

// assigned returns the partitions that the member is assigned, false if it does not know a topic
// yet.
func (m *consumerProtocol) assigned(a *kmsg.ConsumerGroupHeartbeatResponseAssignment) ([]TopicPartition, bool) {
	if a == nil {
		return m.owned, true
	}
	var list []TopicPartition
	for _, t := range a.Topics {
		n := slices.IndexFunc(m.topics, func(name string) bool { return m.client.ids[name] == t.TopicID })
		if n < 0 {
			m.client.refresh()
			return nil, false
		}
		for _, p := range t.Partitions {
			list = append(list, TopicPartition{m.topics[n], p})
		}
	}
	slices.SortFunc(list, TopicPartition.Compare)
	return list, true
}

// take applies an assignment and the new epoch.
func (m *consumerProtocol) take(assigned []TopicPartition, epoch int32) {
	m.epoch = epoch
	if slices.Equal(assigned, m.owned) {
		return
	}
	var less []TopicPartition
	for _, tp := range m.owned {
		if !slices.Contains(assigned, tp) {
			less = append(less, tp)
		}
	}
	id := m.id
	if len(less) > 0 {
		m.losing(less)
		if m.id != id {
			return // the member has restarted with a new ID
		}
	}
	for _, tp := range less {
		m.checks.released(m.id, tp)
	}
	m.owned = assigned
	m.changed = true
	m.due = 0
	m.client.c.Say("member %s of group %s has %v in epoch %d", m.id, m.checks.group, m.owned, epoch)
}

// fenced makes the member rejoin after its session has expired. If the rejoin is fenced too, the member must have
// missed a response with a new epoch. It then joins under a new ID, like a restarted process, instead of waiting out
// the session timeout.
func (m *consumerProtocol) fenced() {
	m.client.c.stats.MembersFenced++
	m.client.c.Say("member %s of group %s is fenced", m.id, m.checks.group)
	m.drop()
	if m.epoch == 0 {
		m.begin()
	}
	m.epoch = 0
	m.told = false
	m.due = 0
}

func (m *consumerProtocol) leave() {
	m.drop()
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.SetVersion(1)
	r.Group = m.checks.group
	r.MemberID = m.id
	r.MemberEpoch = -1
	r.RebalanceTimeoutMillis = -1
	_, _ = m.client.askCoordinator(m.key(), r)
}
