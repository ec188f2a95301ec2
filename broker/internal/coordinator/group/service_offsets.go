package group

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/broker/internal/workqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// codes returns an error code for each of n partitions. If err is set, it overrides the per-partition errors.
func codes(n int, err *kerr.Error, each []*kerr.Error) []int16 {
	list := make([]int16, n)
	for i := range list {
		list[i] = wire.Code(err)
		if err == nil {
			list[i] = wire.Code(each[i])
		}
	}
	return list
}

// add appends the offsets in topics to the commit. hasEpochs is false for old request versions, which have no leader
// epoch field.
func (r *CommitRequest) add(topics []kmsg.OffsetCommitRequestTopic, hasEpochs bool) {
	for _, t := range topics {
		for _, p := range t.Partitions {
			o := PartitionOffset{metadata.TopicPartition{Topic: t.Topic, Partition: p.Partition}, Offset{Offset: p.Offset, LeaderEpoch: -1, Metadata: orEmpty(p.Metadata)}}
			if hasEpochs {
				o.LeaderEpoch = p.LeaderEpoch
			}
			r.Offsets = append(r.Offsets, o)
		}
	}
}

// OffsetCommit handles an OffsetCommit request. The caller has checked that the topics exist.
// respond gets the error codes of the partitions, in the order of the request.
func (s *Service) OffsetCommit(r *kmsg.OffsetCommitRequest, respond func(codes []int16)) {
	commit := &CommitRequest{GroupID: r.Group, MemberID: r.MemberID, InstanceID: r.InstanceID, Generation: r.Generation, RetentionMillis: -1, Old: r.Version < 9}
	if r.Version <= 4 {
		commit.RetentionMillis = r.RetentionTimeMillis
	}
	commit.add(r.Topics, r.Version >= 6)
	answer := func(err *kerr.Error, errs []*kerr.Error) {
		if r.Version < 9 && (err == kerr.GroupIDNotFound || err == kerr.StaleMemberEpoch) {
			err = kerr.IllegalGeneration
		}
		respond(codes(len(commit.Offsets), err, errs))
	}
	s.shards.For(r.Group, func(shard *Shard, now time.Time) coordinator.Result {
		return shard.Commit(commit, now, answer)
	}, func(err *kerr.Error) { answer(err, nil) })
}

func (s *Service) OffsetFetch(r *kmsg.OffsetFetchRequest, respond func(*kmsg.OffsetFetchResponse)) {
	out := r.ResponseKind().(*kmsg.OffsetFetchResponse)
	if r.Version >= 8 {
		out.Groups = make([]kmsg.OffsetFetchResponseGroup, len(r.Groups))
		each := workqueue.Gather(len(r.Groups), func() { respond(out) })
		for i := range r.Groups {
			s.fetchGroup(&r.Groups[i], r.RequireStable, func(g kmsg.OffsetFetchResponseGroup) { each(func() { out.Groups[i] = g }) })
		}
		return
	}
	// Older versions name a single group, in top-level fields.
	one := kmsg.NewOffsetFetchRequestGroup()
	one.Group = r.Group
	if r.Topics != nil {
		one.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}
	for _, t := range r.Topics {
		topic := kmsg.NewOffsetFetchRequestGroupTopic()
		topic.Topic = t.Topic
		topic.Partitions = t.Partitions
		one.Topics = append(one.Topics, topic)
	}
	s.fetchGroup(&one, r.RequireStable, func(group kmsg.OffsetFetchResponseGroup) {
		fillFetched(out, r, &group)
		respond(out)
	})
}

// fillFetched copies one group's offsets into the response format used before version 8.
func fillFetched(out *kmsg.OffsetFetchResponse, r *kmsg.OffsetFetchRequest, group *kmsg.OffsetFetchResponseGroup) {
	out.ErrorCode = group.ErrorCode
	for _, t := range group.Topics {
		topic := kmsg.NewOffsetFetchResponseTopic()
		topic.Topic = t.Topic
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		out.Topics = append(out.Topics, topic)
	}
	if group.ErrorCode != 0 && r.Version < 2 {
		// This version has no top-level error code, so report the error on every partition.
		for _, t := range r.Topics {
			topic := kmsg.NewOffsetFetchResponseTopic()
			topic.Topic = t.Topic
			for _, p := range t.Partitions {
				partition := kmsg.NewOffsetFetchResponseTopicPartition()
				partition.Partition = p
				partition.Offset = -1
				partition.ErrorCode = group.ErrorCode
				topic.Partitions = append(topic.Partitions, partition)
			}
			out.Topics = append(out.Topics, topic)
		}
	}
}

// fetchGroup responds with the offsets of one group. Without topics, it returns all offsets.
func (s *Service) fetchGroup(r *kmsg.OffsetFetchRequestGroup, requireStable bool, respond func(kmsg.OffsetFetchResponseGroup)) {
	answer := func(err *kerr.Error, topics []kmsg.OffsetFetchResponseGroupTopic) {
		out := kmsg.OffsetFetchResponseGroup{Group: r.Group, ErrorCode: wire.Code(err)}
		if err == nil {
			out.Topics = topics
		}
		respond(out)
	}
	s.shards.For(r.Group, func(shard *Shard, _ time.Time) coordinator.Result {
		return shard.Fetch(r, requireStable, answer)
	}, func(err *kerr.Error) { answer(err, nil) })
}

func (s *Service) OffsetDelete(r *kmsg.OffsetDeleteRequest, respond func(*kmsg.OffsetDeleteResponse)) {
	var partitions []metadata.TopicPartition
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			partitions = append(partitions, metadata.TopicPartition{Topic: t.Topic, Partition: p.Partition})
		}
	}
	answer := func(err *kerr.Error, errs []*kerr.Error) {
		out := r.ResponseKind().(*kmsg.OffsetDeleteResponse)
		out.ErrorCode = wire.Code(err)
		i := 0
		for _, t := range r.Topics {
			if err != nil {
				break
			}
			topic := kmsg.NewOffsetDeleteResponseTopic()
			topic.Topic = t.Topic
			for _, p := range t.Partitions {
				one := kmsg.NewOffsetDeleteResponseTopicPartition()
				one.Partition = p.Partition
				one.ErrorCode = wire.Code(errs[i])
				i++
				topic.Partitions = append(topic.Partitions, one)
			}
			out.Topics = append(out.Topics, topic)
		}
		respond(out)
	}
	s.shards.For(r.Group, func(shard *Shard, _ time.Time) coordinator.Result {
		return shard.DeleteOffsets(r.Group, partitions, answer)
	}, func(err *kerr.Error) { answer(err, nil) })
}

// DeleteTopics removes the committed offsets of deleted topics from this node's groups. Config.TopicID must
// already reflect the deletion, because shards that are still loading rely on it to do the same cleanup.
func (s *Service) DeleteTopics(topics []string) {
	// Ignore the error. A shard that is still loading will do this cleanup itself.
	_ = s.shards.Each(func(_ int32, shard *Shard, _ time.Time) coordinator.Result { return shard.DeleteTopics(topics) })
}

// ListGroups handles a ListGroups request with the groups of all shards of this node.
func (s *Service) ListGroups(r *kmsg.ListGroupsRequest, respond func(*kmsg.ListGroupsResponse)) {
	out := r.ResponseKind().(*kmsg.ListGroupsResponse)
	var list []kmsg.ListGroupsResponseGroup
	err := s.shards.Each(func(p int32, shard *Shard, _ time.Time) coordinator.Result {
		list = append(list, slices.DeleteFunc(shard.List(), func(g kmsg.ListGroupsResponseGroup) bool { return !s.isHome(p, g.Group) })...)
		return coordinator.Result{}
	})
	if err != nil {
		out.ErrorCode = err.Code
		respond(out)
		return
	}
	slices.SortFunc(list, func(a, b kmsg.ListGroupsResponseGroup) int { return strings.Compare(a.Group, b.Group) })
	out.Groups = slices.DeleteFunc(list, func(g kmsg.ListGroupsResponseGroup) bool {
		return !matches(r.StatesFilter, g.GroupState) || !matches(r.TypesFilter, g.GroupType)
	})
	respond(out)
}

// matches reports whether the filter is empty or contains the value. It ignores case.
func matches(filter []string, value string) bool {
	return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(f, value) })
}

func (s *Service) DeleteGroups(r *kmsg.DeleteGroupsRequest, respond func(*kmsg.DeleteGroupsResponse)) {
	out := r.ResponseKind().(*kmsg.DeleteGroupsResponse)
	out.Groups = make([]kmsg.DeleteGroupsResponseGroup, len(r.Groups))
	each := workqueue.Gather(len(r.Groups), func() { respond(out) })
	for i, id := range r.Groups {
		answer := func(err *kerr.Error) {
			each(func() {
				out.Groups[i] = kmsg.NewDeleteGroupsResponseGroup()
				out.Groups[i].Group = id
				out.Groups[i].ErrorCode = wire.Code(err)
			})
		}
		s.shards.For(id, func(shard *Shard, _ time.Time) coordinator.Result { return shard.Delete(id, answer) }, answer)
	}
}
