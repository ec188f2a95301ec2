package brokersim

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	kafka "github.com/leatlog/leat/internal/kafka/client"
)

// membership is a member of a group with either protocol. Only one task at a time calls its
// methods.
type membership struct {
	client *Client
	checks *groupChecks
	topics []string
	// losing is called before partitions are given up. lost is called when other members may
	// already have them.
	losing, lost func([]TopicPartition)
	protocol     groupProtocol

	id       string
	instance *string          // instance ID of a static member (KIP-345), or nil
	epoch    int32            // member epoch, or generation in the classic protocol
	owned    []TopicPartition // sorted
	due      time.Duration    // when the next heartbeat is due
	replaced bool             // another member took over the instance ID, so this member must exit
}

// groupProtocol is the protocol between a member and its coordinator.
type groupProtocol interface {
	// begin starts over as a new member. The previous member keeps its partitions until its session expires.
	begin()
	// beat sends a heartbeat if one is due, and acts on the response.
	beat()
	// doubt schedules an immediate heartbeat with the member's full state.
	doubt()
	// leave leaves the group. It doesn't retry, because the session will expire anyway.
	leave()
	// asker adds the member's identity to an OffsetFetch request.
	asker(*kmsg.OffsetFetchRequestGroup)
}

// newMember returns a member of a group. It is static if the group has the classic protocol and
// instance is not empty. The caller must call begin.
func (g *Group) newMember(x *Client, instance string, losing, lost func([]TopicPartition)) *membership {
	m := &membership{client: x, checks: g.checks, topics: g.topics, losing: losing, lost: lost}
	m.protocol = &consumerProtocol{membership: m}
	if g.classic {
		m.protocol = &classicProtocol{membership: m, assignor: eagerAssignor{m}}
		if instance != "" {
			m.instance = &instance
		}
	}
	return m
}

func (m *membership) key() coordinated { return coordinated{groupKey, m.checks.group} }

// holder returns the name under which the member holds leases. A static member uses its instance ID, so that it
// inherits its predecessor's leases.
func (m *membership) holder() string {
	if m.instance != nil {
		return *m.instance
	}
	return m.id
}

// drop gives up all partitions without a commit.
func (m *membership) drop() {
	owned := m.owned
	m.release()
	m.lost(owned)
}

// release ends the leases of all partitions.
func (m *membership) release() {
	for _, tp := range m.owned {
		m.checks.released(m.holder(), tp)
	}
	m.owned = nil
}

// hold renews the member's leases after a successful response. asked is when the request was sent, and authority was
// the coordinator at that time.
func (m *membership) hold(asked time.Duration, authority coordinatorship) {
	if authority.node == m.client.coordinators[m.key()] && authority == m.client.c.groupCoordinator(m.checks.group) {
		m.checks.holds(m.holder(), m.owned, asked+SessionTimeout)
	}
}

// committedOffsets returns the committed offsets of partitions that the member owns. It returns nil
// if there is no answer, or one that the member must not use.
func (m *membership) committedOffsets(partitions []TopicPartition) map[TopicPartition]kafka.Offset {
	r := kmsg.NewOffsetFetchRequestGroup()
	m.protocol.asker(&r)
	return m.client.fetchOffsets(m.checks, r, partitions)
}

// fetchOffsets returns the committed offsets of a group.
func (x *Client) fetchOffsets(k *groupChecks, group kmsg.OffsetFetchRequestGroup, partitions []TopicPartition) map[TopicPartition]kafka.Offset {
	key := coordinated{groupKey, k.group}
	group.Group = k.group
	for _, tp := range partitions {
		if n := len(group.Topics); n == 0 || group.Topics[n-1].Topic != tp.Topic {
			group.Topics = append(group.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: tp.Topic})
		}
		t := &group.Topics[len(group.Topics)-1]
		t.Partitions = append(t.Partitions, tp.Partition)
	}
	r := kmsg.NewPtrOffsetFetchRequest()
	r.SetVersion(9)
	r.RequireStable = true
	r.Groups = append(r.Groups, group)
	promised := k.promised()
	response, err := x.askCoordinator(key, r)
	if err != nil {
		return nil
	}
	answer := &response.(*kmsg.OffsetFetchResponse).Groups[0]
	if answer.ErrorCode != 0 {
		x.forget(key)
		return nil
	}
	offsets := map[TopicPartition]kafka.Offset{}
	for _, t := range answer.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return nil // an open transaction may still change the offset
			}
			tp := TopicPartition{t.Topic, p.Partition}
			k.fetched(x.address, tp, p.Offset, promised)
			offsets[tp] = kafka.Offset{Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: *cmp.Or(p.Metadata, new(""))}
		}
	}
	return offsets
}
