package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func screenListOffsets(s *screening, r *kmsg.ListOffsetsRequest) *kerr.Error {
	sift(s, &r.Topics, func(t *kmsg.ListOffsetsRequestTopic) *kerr.Error { return s.needs(opDescribe, onTopic, t.Topic) })
	return nil
}

func screenOffsetForLeaderEpoch(s *screening, r *kmsg.OffsetForLeaderEpochRequest) *kerr.Error {
	if !s.may(opClusterAction, onCluster, theCluster) {
		sift(s, &r.Topics, func(t *kmsg.OffsetForLeaderEpochRequestTopic) *kerr.Error {
			return s.needs(opDescribe, onTopic, t.Topic)
		})
	}
	return nil
}

func screenDescribeProducers(s *screening, r *kmsg.DescribeProducersRequest) *kerr.Error {
	sift(s, &r.Topics, func(t *kmsg.DescribeProducersRequestTopic) *kerr.Error { return s.needs(opRead, onTopic, t.Topic) })
	return nil
}

func screenDeleteRecords(s *screening, r *kmsg.DeleteRecordsRequest) *kerr.Error {
	sift(s, &r.Topics, func(t *kmsg.DeleteRecordsRequestTopic) *kerr.Error { return s.needs(opDelete, onTopic, t.Topic) })
	return nil
}

func screenCreatePartitions(s *screening, r *kmsg.CreatePartitionsRequest) *kerr.Error {
	sift(s, &r.Topics, func(t *kmsg.CreatePartitionsRequestTopic) *kerr.Error { return s.needs(opAlter, onTopic, t.Topic) })
	return nil
}

func screenCreateTopics(s *screening, r *kmsg.CreateTopicsRequest) *kerr.Error {
	sift(s, &r.Topics, func(t *kmsg.CreateTopicsRequestTopic) *kerr.Error { return s.needsToCreate(t.Topic) })
	amend(s, func(response *kmsg.CreateTopicsResponse) {
		for i := range response.Topics {
			switch t := &response.Topics[i]; {
			case t.ErrorCode == 0 && !s.may(opDescribeConfigs, onTopic, t.Topic):
				t.ConfigErrorCode, t.Configs, t.NumPartitions, t.ReplicationFactor = kerr.TopicAuthorizationFailed.Code, nil, -1, -1
			case t.ErrorCode == kerr.InvalidTopicException.Code && s.acls != nil && missingTopicCode(t.Topic) != t.ErrorCode:
				// The message of the controller names the other topic.
				t.ErrorMessage = new("The name collides with that of another topic, because '.' and '_' count as equal.")
			}
		}
	})
	return nil
}

func screenDeleteTopics(s *screening, r *kmsg.DeleteTopicsRequest) *kerr.Error {
	if s.may(opDelete, onCluster, theCluster) {
		return nil
	}
	image := s.h.Image()
	byName := func(name *string) *kerr.Error {
		if err := s.needs(opDescribe, onTopic, *name); err != nil {
			return err
		}
		if _, ok := image.Topic(*name); !ok && !s.may(opDelete, onTopic, *name) {
			return kerr.UnknownTopicOrPartition
		}
		return s.needs(opDelete, onTopic, *name)
	}
	if r.Version < 6 {
		sift(s, &r.TopicNames, byName)
		return nil
	}
	sift(s, &r.Topics, func(t *kmsg.DeleteTopicsRequestTopic) *kerr.Error {
		switch topic, ok := image.TopicByID(t.TopicID); {
		case (t.Topic == nil) == (t.TopicID == [16]byte{}):
			return kerr.InvalidRequest
		case t.Topic != nil:
			return byName(t.Topic)
		case !ok:
			return kerr.UnknownTopicID // the controller may know the topic, and would not check
		default:
			err := s.needs(opDelete, onTopic, topic.Name)
			if err != nil && s.may(opDescribe, onTopic, topic.Name) {
				t.Topic = &topic.Name
			}
			return err
		}
	})
	return nil
}

func screenDescribeConfigs(s *screening, r *kmsg.DescribeConfigsRequest) *kerr.Error {
	sift(s, &r.Resources, func(c *kmsg.DescribeConfigsRequestResource) *kerr.Error {
		return s.needsConfig(opDescribeConfigs, c.ResourceType, c.ResourceName)
	})
	return nil
}

func screenAlterConfigs(s *screening, r *kmsg.AlterConfigsRequest) *kerr.Error {
	sift(s, &r.Resources, func(c *kmsg.AlterConfigsRequestResource) *kerr.Error {
		return s.needsConfig(opAlterConfigs, c.ResourceType, c.ResourceName)
	})
	return nil
}

func screenIncrementalAlterConfigs(s *screening, r *kmsg.IncrementalAlterConfigsRequest) *kerr.Error {
	sift(s, &r.Resources, func(c *kmsg.IncrementalAlterConfigsRequestResource) *kerr.Error {
		return s.needsConfig(opAlterConfigs, c.ResourceType, c.ResourceName)
	})
	return nil
}

func (c caller) needsConfig(operation kmsg.ACLOperation, kind kmsg.ConfigResourceType, name string) *kerr.Error {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		return c.needs(operation, onTopic, name)
	case kmsg.ConfigResourceTypeGroupConfig:
		return c.needs(operation, onGroup, name)
	}
	return c.needs(operation, onCluster, theCluster)
}
