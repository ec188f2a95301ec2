package group

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Estimates of memory in bytes, without the texts that clients choose.
const (
	groupBytes  = 1400
	memberBytes = 1000
	offsetBytes = 128
	itemBytes   = 32 // a protocol or a subscribed topic
)

// Size estimates the memory of a group in bytes. It is 0 if this node does not have the group.
func (s *Service) Size(groupID string) (bytes int) {
	_ = s.do(groupID, func(shard *Shard, _ time.Time) coordinator.Result {
		if g := shard.groups[groupID]; g != nil {
			bytes = g.size() + shard.unstableSize(g)
		}
		return coordinator.Result{}
	})
	return bytes
}

// Growth estimates by how many bytes a JoinGroup, SyncGroup, ConsumerGroupHeartbeat or OffsetCommit
// request would enlarge a group. It is at most 0 for a request that only replaces what exists.
func (s *Service) Growth(groupID, clientID string, request kmsg.Request) (bytes int) {
	_ = s.do(groupID, func(shard *Shard, _ time.Time) coordinator.Result {
		g := shard.groups[groupID]
		if g == nil {
			g = &group{id: groupID}
			bytes = g.size()
		}
		switch r := request.(type) {
		case *kmsg.OffsetCommitRequest:
			bytes += g.commitGrowth(r)
		case *kmsg.SyncGroupRequest:
			bytes = g.syncGrowth(r)
		case *kmsg.JoinGroupRequest:
			bytes += g.joinGrowth(r, clientID)
		case *kmsg.ConsumerGroupHeartbeatRequest:
			bytes += g.heartbeatGrowth(r, clientID)
		}
		return coordinator.Result{}
	})
	return bytes
}

func (g *group) size() int {
	size := groupBytes + 2*len(g.id) + len(g.protocolType)
	for id := range g.pending {
		size += memberBytes + len(id)
	}
	for _, m := range g.members {
		size += m.size() + len(m.assignment)
	}
	for p, o := range g.offsets {
		size += offsetBytes + len(p.Topic) + len(o.Metadata)
	}
	if g.consumer != nil {
		for _, m := range g.consumer.members {
			size += m.size()
		}
	}
	return size
}

// unstableSize returns the size of the offsets of a group in open transactions. It assumes the longest
// metadata, because finding them would take long.
func (s *Shard) unstableSize(g *group) (size int) {
	for p, transactions := range g.unstable {
		size += transactions * (offsetBytes + len(p.Topic) + s.cfg.OffsetMetadataMaxSize)
	}
	return size
}

// size counts the ids twice, because the member id begins with one of them.
func (m *member) size() int {
	size := memberBytes + 2*(len(m.clientID)+len(orEmpty(m.instanceID)))
	for _, p := range m.protocols {
		size += itemBytes + len(p.Name) + len(p.Metadata)
	}
	return size
}

func (m *consumerMember) size() int {
	classic := member{clientID: m.clientID, instanceID: m.instanceID}
	if m.classic != nil {
		classic.protocols = m.classic.protocols
	}
	size := classic.size() + len(m.id) + len(orEmpty(m.rackID)) + len(m.regex)
	for _, topic := range m.topics {
		size += itemBytes + len(topic)
	}
	return size
}

func (g *group) commitGrowth(r *kmsg.OffsetCommitRequest) (bytes int) {
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			old, ok := g.offsets[metadata.TopicPartition{Topic: t.Topic, Partition: p.Partition}]
			if !ok {
				bytes += offsetBytes + len(t.Topic)
			}
			// Short metadata is free, so that a running consumer can always commit.
			bytes += max(len(orEmpty(p.Metadata))-max(len(old.Metadata), offsetBytes), 0)
		}
	}
	return bytes
}

func (g *group) syncGrowth(r *kmsg.SyncGroupRequest) (bytes int) {
	for _, a := range r.GroupAssignment {
		if m := g.members[a.MemberID]; m != nil {
			bytes += max(len(a.MemberAssignment)-max(len(m.assignment), memberBytes), 0)
		}
	}
	return bytes
}

func (g *group) joinGrowth(r *kmsg.JoinGroupRequest, clientID string) int {
	joined := member{clientID: clientID, instanceID: r.InstanceID, protocols: r.Protocols}
	bytes, id := joined.size(), r.MemberID
	if r.InstanceID != nil && g.consumer == nil {
		id = g.static[*r.InstanceID]
	}
	if m := g.members[id]; m != nil {
		return bytes - m.size()
	}
	if g.consumer != nil && g.consumer.members[id] != nil {
		return bytes - g.consumer.members[id].size()
	}
	return bytes + len(r.ProtocolType)
}

func (g *group) heartbeatGrowth(r *kmsg.ConsumerGroupHeartbeatRequest, clientID string) int {
	next, before := consumerMember{id: r.MemberID}, 0
	if g.consumer != nil && g.consumer.members[r.MemberID] != nil {
		next = *g.consumer.members[r.MemberID]
		before = next.size()
	} else if r.MemberEpoch != 0 {
		return 0 // it does not join
	}
	next.clientID, next.instanceID, next.rackID = clientID, cmp.Or(r.InstanceID, next.instanceID), cmp.Or(r.RackID, next.rackID)
	if r.SubscribedTopicRegex != nil {
		next.regex = *r.SubscribedTopicRegex
	}
	if r.SubscribedTopicNames != nil {
		next.topics = r.SubscribedTopicNames
	}
	return next.size() - before
}
