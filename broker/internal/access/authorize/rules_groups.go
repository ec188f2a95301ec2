package authorize

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

func screenFindCoordinator(s *screening, r *kmsg.FindCoordinatorRequest) *kerr.Error {
	check := func(key *string) *kerr.Error {
		switch r.CoordinatorType {
		case wire.GroupCoordinator:
			return s.Needs(Describe, OnGroup, *key)
		case wire.TransactionCoordinator:
			return s.Needs(Describe, OnTransaction, *key)
		}
		return s.Needs(ClusterAction, OnCluster, TheCluster)
	}
	if r.Version < 4 {
		return check(&r.CoordinatorKey)
	}
	wire.Sift(&s.Screening, &r.CoordinatorKeys, check)
	s.NothingLeft = len(r.CoordinatorKeys) == 0 // if every key was denied, skip the handler, which would create the internal topic
	return nil
}

// screenConsumerGroupHeartbeat checks access to the group and to the topics subscribed by name. The coordinator
// checks regex subscriptions, using [Caller.Describable].
func screenConsumerGroupHeartbeat(s *screening, r *kmsg.ConsumerGroupHeartbeatRequest) *kerr.Error {
	if err := s.Needs(Read, OnGroup, r.Group); err != nil {
		return err
	}
	for _, topic := range r.SubscribedTopicNames {
		if err := s.Needs(Describe, OnTopic, topic); err != nil {
			return err
		}
	}
	return nil
}

func screenConsumerGroupDescribe(s *screening, r *kmsg.ConsumerGroupDescribeRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.Groups, func(group *string) *kerr.Error { return s.Needs(Describe, OnGroup, *group) })
	hidden := func(t kmsg.AssignmentTopicPartition) bool { return s.Needs(Describe, OnTopic, t.Topic) != nil }
	wire.Amend(&s.Screening, func(response *kmsg.ConsumerGroupDescribeResponse) {
		for i := range response.Groups {
			g := &response.Groups[i]
			if g.ErrorCode == 0 && r.IncludeAuthorizedOperations {
				g.AuthorizedOperations = s.Operations(OnGroup, g.Group)
			}
			for j := range g.Members {
				m := &g.Members[j]
				m.SubscribedTopics = slices.DeleteFunc(m.SubscribedTopics, func(topic string) bool { return !s.May(Describe, OnTopic, topic) })
				if slices.ContainsFunc(m.Assignment.TopicPartitions, hidden) || slices.ContainsFunc(m.TargetAssignment.TopicPartitions, hidden) {
					*g = kmsg.ConsumerGroupDescribeResponseGroup{Group: g.Group, ErrorCode: kerr.TopicAuthorizationFailed.Code,
						ErrorMessage: new("The group reads topics that the client may not describe.")}
					g.Default()
					break
				}
			}
		}
	})
	return nil
}

func screenDescribeGroups(s *screening, r *kmsg.DescribeGroupsRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.Groups, func(group *string) *kerr.Error { return s.Needs(Describe, OnGroup, *group) })
	wire.Amend(&s.Screening, func(response *kmsg.DescribeGroupsResponse) {
		for i := range response.Groups {
			if g := &response.Groups[i]; g.ErrorCode == 0 && r.IncludeAuthorizedOperations {
				g.AuthorizedOperations = s.Operations(OnGroup, g.Group)
			}
		}
	})
	return nil
}

func screenListGroups(s *screening, _ *kmsg.ListGroupsRequest) *kerr.Error {
	if !s.May(Describe, OnCluster, TheCluster) {
		wire.Amend(&s.Screening, func(response *kmsg.ListGroupsResponse) {
			response.Groups = slices.DeleteFunc(response.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !s.May(Describe, OnGroup, g.Group) })
		})
	}
	return nil
}

func screenDeleteGroups(s *screening, r *kmsg.DeleteGroupsRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.Groups, func(group *string) *kerr.Error { return s.Needs(Delete, OnGroup, *group) })
	return nil
}

// screenOffsetCommit checks access to the group and to topics given by name. Topics given by ID are checked by the
// handler, which may have to wait for metadata to resolve them.
func screenOffsetCommit(s *screening, r *kmsg.OffsetCommitRequest) *kerr.Error {
	err := s.Needs(Read, OnGroup, r.Group)
	if err == nil && r.Version < 10 {
		wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.OffsetCommitRequestTopic) *kerr.Error { return s.Needs(Read, OnTopic, t.Topic) })
	}
	return err
}

func screenOffsetDelete(s *screening, r *kmsg.OffsetDeleteRequest) *kerr.Error {
	if err := s.Needs(Delete, OnGroup, r.Group); err != nil {
		return err
	}
	wire.Amend(&s.Screening, func(response *kmsg.OffsetDeleteResponse) {
		if response.ErrorCode != 0 {
			response.Topics = nil
		}
	})
	wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.OffsetDeleteRequestTopic) *kerr.Error { return s.Needs(Read, OnTopic, t.Topic) })
	s.NothingLeft = false // run the handler even if every topic was denied, so that it can report a group-level error
	return nil
}

// screenOffsetFetch hides the offsets of topics that the caller may not describe. If the request names such a topic,
// the response carries an error for it. If the request asks for all topics, the topic is omitted.
func screenOffsetFetch(s *screening, r *kmsg.OffsetFetchRequest) *kerr.Error {
	if r.Version >= 8 {
		wire.Sift(&s.Screening, &r.Groups, func(g *kmsg.OffsetFetchRequestGroup) *kerr.Error { return s.Needs(Describe, OnGroup, g.Group) })
		wire.Amend(&s.Screening, func(response *kmsg.OffsetFetchResponse) {
			for i := range response.Groups { // in the order of the request
				s.hideOffsets(&response.Groups[i], r.Groups[i].Topics == nil)
			}
		})
		return nil
	}
	if err := s.Needs(Describe, OnGroup, r.Group); err != nil {
		return err
	}
	wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.OffsetFetchRequestTopic) *kerr.Error { return s.Needs(Describe, OnTopic, t.Topic) })
	wire.Amend(&s.Screening, func(response *kmsg.OffsetFetchResponse) {
		response.Topics = slices.DeleteFunc(response.Topics, func(t kmsg.OffsetFetchResponseTopic) bool { return !s.May(Describe, OnTopic, t.Topic) })
	})
	return nil
}

func (c Caller) hideOffsets(g *kmsg.OffsetFetchResponseGroup, allTopics bool) {
	if allTopics {
		g.Topics = slices.DeleteFunc(g.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) bool { return !c.May(Describe, OnTopic, t.Topic) })
		return
	}
	for _, t := range g.Topics {
		if t.Topic == "" {
			continue // the topic ID is unknown, so there is no name to authorize
		}
		if err := c.Needs(Describe, OnTopic, t.Topic); err != nil {
			for i, p := range t.Partitions {
				t.Partitions[i] = kmsg.OffsetFetchResponseGroupTopicPartition{Partition: p.Partition, Offset: -1, LeaderEpoch: -1, Metadata: new(""), ErrorCode: err.Code}
			}
		}
	}
}
