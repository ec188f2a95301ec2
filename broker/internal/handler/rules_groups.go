package handler

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func screenFindCoordinator(s *screening, r *kmsg.FindCoordinatorRequest) *kerr.Error {
	check := func(key *string) *kerr.Error {
		switch r.CoordinatorType {
		case coordinatorGroup:
			return s.needs(opDescribe, onGroup, *key)
		case coordinatorTransaction:
			return s.needs(opDescribe, onTransaction, *key)
		}
		return s.needs(opClusterAction, onCluster, theCluster)
	}
	if r.Version < 4 {
		return check(&r.CoordinatorKey)
	}
	sift(s, &r.CoordinatorKeys, check)
	s.nothingLeft = len(r.CoordinatorKeys) == 0 // the handler would create the internal topic
	return nil
}

// screenConsumerGroupHeartbeat leaves regular expressions to the coordinator, see
// [caller.describable].
func screenConsumerGroupHeartbeat(s *screening, r *kmsg.ConsumerGroupHeartbeatRequest) *kerr.Error {
	if err := s.needs(opRead, onGroup, r.Group); err != nil {
		return err
	}
	for _, topic := range r.SubscribedTopicNames {
		if err := s.needs(opDescribe, onTopic, topic); err != nil {
			return err
		}
	}
	return nil
}

func screenConsumerGroupDescribe(s *screening, r *kmsg.ConsumerGroupDescribeRequest) *kerr.Error {
	sift(s, &r.Groups, func(group *string) *kerr.Error { return s.needs(opDescribe, onGroup, *group) })
	hidden := func(t kmsg.AssignmentTopicPartition) bool { return s.needs(opDescribe, onTopic, t.Topic) != nil }
	amend(s, func(response *kmsg.ConsumerGroupDescribeResponse) {
		for i := range response.Groups {
			g := &response.Groups[i]
			if g.ErrorCode == 0 && r.IncludeAuthorizedOperations {
				g.AuthorizedOperations = s.operations(onGroup, g.Group)
			}
			for j := range g.Members {
				m := &g.Members[j]
				m.SubscribedTopics = slices.DeleteFunc(m.SubscribedTopics, func(topic string) bool { return !s.may(opDescribe, onTopic, topic) })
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
	sift(s, &r.Groups, func(group *string) *kerr.Error { return s.needs(opDescribe, onGroup, *group) })
	amend(s, func(response *kmsg.DescribeGroupsResponse) {
		for i := range response.Groups {
			if g := &response.Groups[i]; g.ErrorCode == 0 && r.IncludeAuthorizedOperations {
				g.AuthorizedOperations = s.operations(onGroup, g.Group)
			}
		}
	})
	return nil
}

func screenListGroups(s *screening, _ *kmsg.ListGroupsRequest) *kerr.Error {
	if !s.may(opDescribe, onCluster, theCluster) {
		amend(s, func(response *kmsg.ListGroupsResponse) {
			response.Groups = slices.DeleteFunc(response.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !s.may(opDescribe, onGroup, g.Group) })
		})
	}
	return nil
}

func screenDeleteGroups(s *screening, r *kmsg.DeleteGroupsRequest) *kerr.Error {
	sift(s, &r.Groups, func(group *string) *kerr.Error { return s.needs(opDelete, onGroup, *group) })
	return nil
}

// screenOffsetCommit leaves topic ids to the handler, which may have to wait for their names.
func screenOffsetCommit(s *screening, r *kmsg.OffsetCommitRequest) *kerr.Error {
	err := s.needs(opRead, onGroup, r.Group)
	if err == nil && r.Version < 10 {
		sift(s, &r.Topics, func(t *kmsg.OffsetCommitRequestTopic) *kerr.Error { return s.needs(opRead, onTopic, t.Topic) })
	}
	return err
}

func screenOffsetDelete(s *screening, r *kmsg.OffsetDeleteRequest) *kerr.Error {
	if err := s.needs(opDelete, onGroup, r.Group); err != nil {
		return err
	}
	amend(s, func(response *kmsg.OffsetDeleteResponse) {
		if response.ErrorCode != 0 {
			response.Topics = nil
		}
	})
	sift(s, &r.Topics, func(t *kmsg.OffsetDeleteRequestTopic) *kerr.Error { return s.needs(opRead, onTopic, t.Topic) })
	s.nothingLeft = false // an error of the group takes precedence
	return nil
}

// screenOffsetFetch refuses the topics that the request names. If it asks for all topics, the
// response omits those that the caller may not describe.
func screenOffsetFetch(s *screening, r *kmsg.OffsetFetchRequest) *kerr.Error {
	if r.Version >= 8 {
		sift(s, &r.Groups, func(g *kmsg.OffsetFetchRequestGroup) *kerr.Error { return s.needs(opDescribe, onGroup, g.Group) })
		amend(s, func(response *kmsg.OffsetFetchResponse) {
			for i := range response.Groups { // in the order of the request
				s.hideOffsets(&response.Groups[i], r.Groups[i].Topics == nil)
			}
		})
		return nil
	}
	if err := s.needs(opDescribe, onGroup, r.Group); err != nil {
		return err
	}
	sift(s, &r.Topics, func(t *kmsg.OffsetFetchRequestTopic) *kerr.Error { return s.needs(opDescribe, onTopic, t.Topic) })
	amend(s, func(response *kmsg.OffsetFetchResponse) {
		response.Topics = slices.DeleteFunc(response.Topics, func(t kmsg.OffsetFetchResponseTopic) bool { return !s.may(opDescribe, onTopic, t.Topic) })
	})
	return nil
}

func (c caller) hideOffsets(g *kmsg.OffsetFetchResponseGroup, allTopics bool) {
	if allTopics {
		g.Topics = slices.DeleteFunc(g.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) bool { return !c.may(opDescribe, onTopic, t.Topic) })
		return
	}
	for _, t := range g.Topics {
		if t.Topic == "" {
			continue // an unknown id
		}
		if err := c.needs(opDescribe, onTopic, t.Topic); err != nil {
			for i, p := range t.Partitions {
				t.Partitions[i] = kmsg.OffsetFetchResponseGroupTopicPartition{Partition: p.Partition, Offset: -1, LeaderEpoch: -1, Metadata: new(""), ErrorCode: err.Code}
			}
		}
	}
}
