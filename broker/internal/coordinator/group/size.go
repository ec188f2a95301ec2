package group

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Estimated memory overheads in bytes, excluding client-supplied strings.
const (
	groupBytes  = 1400
	memberBytes = 1000
	offsetBytes = 128
	itemBytes   = 32 // a protocol or a subscribed topic
)

// copies is how often a classic group holds a member's data: once in the member, and once in group.recorded.
const copies = 2

// growth estimates how many bytes a JoinGroup, SyncGroup, ConsumerGroupHeartbeat or OffsetCommit request would add to
// the group. The result is zero or negative if the request only replaces existing state.
//
// If lenient is set, small assignments and short offset metadata aren't counted. A running consumer can't work
// without them, and their total is bounded by the number of members and offsets.
func (g *group) growth(request kmsg.Request, clientID string, lenient bool) int {
	assignment, metadata := 0, 0
	if lenient {
		assignment, metadata = memberBytes, offsetBytes
	}
	switch r := request.(type) {
	case *kmsg.OffsetCommitRequest:
		return g.commitGrowth(r, metadata)
	case *kmsg.SyncGroupRequest:
		return g.syncGrowth(r, assignment)
	case *kmsg.JoinGroupRequest:
		return g.joinGrowth(r, clientID)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		return g.heartbeatGrowth(r, clientID)
	}
	return 0
}

// items returns the number of members and offsets, which determines the cost of calling size.
func (g *group) items() int {
	n := len(g.pending) + len(g.members) + len(g.offsets) + len(g.unstable)
	if g.consumer != nil {
		n += len(g.consumer.members)
	}
	return n
}

// size estimates the memory of the group in bytes.
func (g *group) size() int {
	size := groupBytes + 2*len(g.id) + len(g.protocolType)
	for id := range g.pending {
		size += memberBytes + len(id)
	}
	for _, m := range g.members {
		size += m.size() + copies*len(m.assignment)
	}
	for p, o := range g.offsets {
		size += offsetBytes + len(p.Topic) + len(o.Metadata)
	}
	for p, transactions := range g.unstable {
		if _, ok := g.offsets[p]; ok {
			transactions-- // apps almost always have one open transaction, which shouldn't count as growth
		}
		size += transactions * (offsetBytes + len(p.Topic) + g.unstableMetadata)
	}
	if g.consumer != nil {
		for _, m := range g.consumer.members {
			size += m.size()
		}
	}
	return size
}

// size estimates the member's memory use in bytes. The client ID and instance ID count twice, because one of them is
// also the prefix of the member ID.
func (m *member) size() int {
	ids := 2 * (len(m.clientID) + len(orEmpty(m.instanceID)))
	size := memberBytes + ids
	recorded := 0 // a record only has the subscription for the chosen protocol
	for _, p := range m.protocols {
		size += itemBytes + len(p.Name) + len(p.Metadata)
		recorded = max(recorded, ids+len(p.Metadata))
	}
	return size + recorded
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

func (g *group) commitGrowth(r *kmsg.OffsetCommitRequest, free int) (bytes int) {
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			old, ok := g.offsets[metadata.TopicPartition{Topic: t.Topic, Partition: p.Partition}]
			if !ok {
				bytes += offsetBytes + len(t.Topic)
			}
			bytes += max(len(orEmpty(p.Metadata))-max(len(old.Metadata), free), 0)
		}
	}
	return bytes
}

func (g *group) syncGrowth(r *kmsg.SyncGroupRequest, free int) (bytes int) {
	for _, a := range r.GroupAssignment {
		if m := g.members[a.MemberID]; m != nil {
			bytes += copies * max(len(a.MemberAssignment)-max(len(m.assignment), free), 0)
		}
	}
	return bytes
}

func (g *group) joinGrowth(r *kmsg.JoinGroupRequest, clientID string) int {
	joined := member{clientID: clientID, instanceID: r.InstanceID, protocols: r.Protocols}
	bytes := joined.size()
	if m := g.members[g.static.placeOf(r.MemberID, r.InstanceID)]; m != nil {
		return bytes - m.size()
	}
	if g.consumer != nil {
		if m := g.consumer.placeOf(r.MemberID, r.InstanceID); m != nil {
			return bytes - m.size()
		}
	}
	if _, ok := g.pending[r.MemberID]; ok {
		bytes -= memberBytes + len(r.MemberID)
	}
	return bytes + len(r.ProtocolType) - len(g.protocolType)
}

func (g *group) heartbeatGrowth(r *kmsg.ConsumerGroupHeartbeatRequest, clientID string) int {
	next := consumerMember{}
	before := 0
	if g.consumer != nil {
		if m := g.consumer.placeOf(r.MemberID, r.InstanceID); m != nil {
			next, before = *m, m.size()
		}
	}
	if r.MemberEpoch < 0 || (r.MemberEpoch > 0 && before == 0) {
		return 0 // the member is leaving or unknown
	}
	next.id = r.MemberID
	next.clientID = clientID
	next.instanceID = cmp.Or(r.InstanceID, next.instanceID)
	next.rackID = cmp.Or(r.RackID, next.rackID)
	if r.SubscribedTopicRegex != nil {
		next.regex = *r.SubscribedTopicRegex
	}
	if r.SubscribedTopicNames != nil {
		next.topics = r.SubscribedTopicNames
	}
	return next.size() - before
}

// placeOf returns the existing member that a joining client would replace, or nil.
func (c *consumerGroup) placeOf(memberID string, instanceID *string) *consumerMember {
	return c.members[c.static.placeOf(memberID, instanceID)]
}
