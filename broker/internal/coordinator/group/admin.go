package group

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
)

func (s *Shard) sortedIDs() []string {
	return slices.Sorted(maps.Keys(s.groups))
}

// List returns all groups, sorted by id.
func (s *Shard) List() []kmsg.ListGroupsResponseGroup {
	list := make([]kmsg.ListGroupsResponseGroup, 0, len(s.groups))
	for _, id := range s.sortedIDs() {
		g := s.groups[id]
		one := kmsg.NewListGroupsResponseGroup()
		one.Group = id
		one.ProtocolType = g.protocolType
		one.GroupState = string(g.currentState())
		one.GroupType = "classic"
		if g.consumer != nil {
			one.ProtocolType = "consumer"
			one.GroupType = "consumer"
		}
		list = append(list, one)
	}
	return list
}

// Describe handles DescribeGroups for one group. An unknown group is reported as Dead. Since request version 6, it is
// also reported with the error GROUP_ID_NOT_FOUND (KIP-1043).
func (s *Shard) Describe(groupID string) kmsg.DescribeGroupsResponseGroup {
	d := kmsg.NewDescribeGroupsResponseGroup()
	g := s.groups[groupID]
	if g == nil || g.consumer != nil {
		d.ErrorCode = kerr.GroupIDNotFound.Code
		d.State = string(Dead)
		return d
	}
	d.State = string(g.state)
	d.ProtocolType = g.protocolType
	if g.state == Stable {
		d.Protocol = g.protocol
	}
	for _, m := range g.sorted() {
		one := kmsg.NewDescribeGroupsResponseGroupMember()
		one.MemberID = m.id
		one.InstanceID = m.instanceID
		one.ClientID = m.clientID
		one.ClientHost = m.clientHost
		one.MemberAssignment = m.assignment // from the last generation, as in Kafka
		if g.state == Stable {
			one.ProtocolMetadata = m.metadata(g.protocol)
		}
		d.Members = append(d.Members, one)
	}
	return d
}

// tombstones returns the records that delete the group, but not its offsets. A tombstone is written even for a
// classic group that was never stored, because that is how readers of the topic learn about the deletion.
func (g *group) tombstones() []coordinator.Record {
	if g.consumer != nil {
		return g.consumer.tombstones(g.id)
	}
	return []coordinator.Record{{Key: groupKey(g.id)}}
}

// Delete handles DeleteGroups for one group.
func (s *Shard) Delete(groupID string, respond func(*kerr.Error)) coordinator.Result {
	g := s.groups[groupID]
	if g == nil {
		return certainly(kerr.GroupIDNotFound, respond) // a client that retries takes this answer for success
	}
	if g.currentState() != Empty {
		respond(kerr.NonEmptyGroup)
		return coordinator.Result{}
	}
	clear(g.pending)
	var records []coordinator.Record
	for _, p := range g.committed() {
		records = append(records, coordinator.Record{Key: offsetKey(groupID, p)})
	}
	records = append(records, g.tombstones()...)
	return coordinator.Result{Records: records, Several: true, Done: done(respond)}
}
