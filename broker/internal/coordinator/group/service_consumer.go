package group

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/broker/internal/workqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

func (s *Service) ConsumerGroupHeartbeat(r *kmsg.ConsumerGroupHeartbeatRequest, clientID, clientHost string, describable Describable, respond func(*kmsg.ConsumerGroupHeartbeatResponse)) {
	beat := &ConsumerHeartbeatRequest{ConsumerGroupHeartbeatRequest: r, ClientID: clientID, ClientHost: clientHost, Describable: describable}
	if r.Topics != nil {
		owned := map[metadata.UUID][]int32{}
		for _, t := range r.Topics {
			owned[t.TopicID] = append(owned[t.TopicID], t.Partitions...)
		}
		a := assignmentOf(owned)
		beat.Owned = &a
		if len(a) < len(owned) {
			a[metadata.UUID{}] = nil // assignmentOf drops topics without partitions; this placeholder shows that the list wasn't empty
		}
	}
	s.shards.For(r.Group, func(shard *Shard, now time.Time) coordinator.Result {
		return shard.ConsumerHeartbeat(beat, now, respond)
	}, func(err *kerr.Error) { respond(beat.failure(err)) })
}

func (s *Service) ConsumerGroupDescribe(r *kmsg.ConsumerGroupDescribeRequest, respond func(*kmsg.ConsumerGroupDescribeResponse)) {
	out := r.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
	out.Groups = make([]kmsg.ConsumerGroupDescribeResponseGroup, len(r.Groups))
	each := workqueue.Gather(len(r.Groups), func() { respond(out) })
	for i, id := range r.Groups {
		answer := func(one kmsg.ConsumerGroupDescribeResponseGroup, err *kerr.Error) {
			if err != nil {
				one = kmsg.NewConsumerGroupDescribeResponseGroup()
				one.ErrorCode = err.Code
			}
			one.Group = id
			if err == kerr.GroupIDNotFound {
				one.ErrorMessage = wire.Messagef("Group %s is not a consumer group.", id)
			}
			each(func() { out.Groups[i] = one })
		}
		if id == "" {
			answer(kmsg.ConsumerGroupDescribeResponseGroup{}, kerr.InvalidGroupID)
			continue
		}
		s.shards.For(id, func(shard *Shard, _ time.Time) coordinator.Result {
			return shard.DescribeConsumers(id, answer)
		}, func(err *kerr.Error) { answer(kmsg.ConsumerGroupDescribeResponseGroup{}, err) })
	}
}

// DescribeConsumers handles ConsumerGroupDescribe for one group. The response is held until the state it describes is
// committed.
func (s *Shard) DescribeConsumers(groupID string, respond func(kmsg.ConsumerGroupDescribeResponseGroup, *kerr.Error)) coordinator.Result {
	one := kmsg.NewConsumerGroupDescribeResponseGroup()
	g := s.groups[groupID]
	if g == nil || g.consumer == nil {
		respond(one, kerr.GroupIDNotFound)
		return coordinator.Result{}
	}
	e := s.edit(g, time.Time{})
	c := g.consumer
	one.State = string(c.state())
	one.Epoch = c.epoch
	one.AssignmentEpoch = c.assignmentEpoch
	one.AssignorName = e.assignor()
	for _, id := range c.sortedIDs() {
		m := c.members[id]
		member := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		member.MemberID = id
		member.InstanceID = m.instanceID
		member.RackID = m.rackID
		member.MemberEpoch = m.epoch
		member.ClientID = m.clientID
		member.ClientHost = m.clientHost
		member.SubscribedTopics = slices.Clone(m.topics)
		member.SubscribedTopicRegex = &m.regex
		member.Assignment = m.assigned.described(e.image)
		member.TargetAssignment = c.targets[id].described(e.image)
		member.MemberType = 1
		if m.classic != nil {
			member.MemberType = 0
		}
		one.Members = append(one.Members, member)
	}
	return coordinator.Result{Done: done(func(err *kerr.Error) { respond(one, err) })}
}

// described returns an assignment with topic names. It leaves out deleted topics.
func (a assignment) described(image *metadata.Image) (out kmsg.Assignment) {
	for _, id := range a.topics() {
		if t, ok := image.TopicByID(id); ok {
			one := kmsg.NewAssignmentTopicPartition()
			one.TopicID = id
			one.Topic = t.Name
			one.Partitions = a[id]
			out.TopicPartitions = append(out.TopicPartitions, one)
		}
	}
	return out
}
