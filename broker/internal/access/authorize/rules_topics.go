package authorize

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

func screenListOffsets(s *screening, r *kmsg.ListOffsetsRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.ListOffsetsRequestTopic) *kerr.Error { return s.Needs(Describe, OnTopic, t.Topic) })
	return nil
}

func screenOffsetForLeaderEpoch(s *screening, r *kmsg.OffsetForLeaderEpochRequest) *kerr.Error {
	if !s.May(ClusterAction, OnCluster, TheCluster) {
		wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.OffsetForLeaderEpochRequestTopic) *kerr.Error {
			return s.Needs(Describe, OnTopic, t.Topic)
		})
	}
	return nil
}

func screenDescribeProducers(s *screening, r *kmsg.DescribeProducersRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.DescribeProducersRequestTopic) *kerr.Error { return s.Needs(Read, OnTopic, t.Topic) })
	return nil
}

func screenDeleteRecords(s *screening, r *kmsg.DeleteRecordsRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.DeleteRecordsRequestTopic) *kerr.Error { return s.Needs(Delete, OnTopic, t.Topic) })
	return nil
}

func screenCreatePartitions(s *screening, r *kmsg.CreatePartitionsRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.CreatePartitionsRequestTopic) *kerr.Error { return s.Needs(Alter, OnTopic, t.Topic) })
	return nil
}

func screenCreateTopics(s *screening, r *kmsg.CreateTopicsRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.CreateTopicsRequestTopic) *kerr.Error { return s.NeedsToCreate(t.Topic) })
	wire.Amend(&s.Screening, func(response *kmsg.CreateTopicsResponse) {
		for i := range response.Topics {
			switch t := &response.Topics[i]; {
			case t.ErrorCode == 0 && !s.May(DescribeConfigs, OnTopic, t.Topic):
				t.ConfigErrorCode = kerr.TopicAuthorizationFailed.Code
				t.Configs = nil
				t.NumPartitions = -1
				t.ReplicationFactor = -1
			case t.ErrorCode == kerr.InvalidTopicException.Code && s.acls != nil && metadata.ValidateTopicName(t.Topic) == nil:
				// The controller's message would reveal the other topic's name.
				t.ErrorMessage = new("The name collides with an existing topic, because '.' and '_' are treated as the same character.")
			}
		}
	})
	return nil
}

func screenDeleteTopics(s *screening, r *kmsg.DeleteTopicsRequest) *kerr.Error {
	if s.May(Delete, OnCluster, TheCluster) {
		return nil
	}
	image := s.authorizer.Image()
	byName := func(name *string) *kerr.Error {
		if err := s.Needs(Describe, OnTopic, *name); err != nil {
			return err
		}
		if _, ok := image.Topic(*name); !ok && !s.May(Delete, OnTopic, *name) {
			return kerr.UnknownTopicOrPartition
		}
		return s.Needs(Delete, OnTopic, *name)
	}
	if r.Version < 6 {
		wire.Sift(&s.Screening, &r.TopicNames, byName)
		return nil
	}
	wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.DeleteTopicsRequestTopic) *kerr.Error {
		switch topic, ok := image.TopicByID(t.TopicID); {
		case (t.Topic == nil) == (t.TopicID == [16]byte{}):
			return kerr.InvalidRequest
		case t.Topic != nil:
			return byName(t.Topic)
		case !ok:
			return kerr.UnknownTopicID // don't forward: the controller may know the topic, and doesn't check ACLs
		default:
			err := s.Needs(Delete, OnTopic, topic.Name)
			if err != nil && s.May(Describe, OnTopic, topic.Name) {
				t.Topic = &topic.Name
			}
			return err
		}
	})
	return nil
}

func screenDescribeConfigs(s *screening, r *kmsg.DescribeConfigsRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.Resources, func(c *kmsg.DescribeConfigsRequestResource) *kerr.Error {
		return s.needsConfig(DescribeConfigs, c.ResourceType, c.ResourceName)
	})
	return nil
}

func screenAlterConfigs(s *screening, r *kmsg.AlterConfigsRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.Resources, func(c *kmsg.AlterConfigsRequestResource) *kerr.Error {
		for _, setting := range c.Configs {
			if err := s.needsToSet(setting.Name, setting.Value); err != nil {
				return err
			}
		}
		return s.needsConfig(AlterConfigs, c.ResourceType, c.ResourceName)
	})
	return nil
}

func screenIncrementalAlterConfigs(s *screening, r *kmsg.IncrementalAlterConfigsRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.Resources, func(c *kmsg.IncrementalAlterConfigsRequestResource) *kerr.Error {
		for _, setting := range c.Configs {
			if err := s.needsToSet(setting.Name, setting.Value); err != nil {
				return err
			}
		}
		return s.needsConfig(AlterConfigs, c.ResourceType, c.ResourceName)
	})
	return nil
}

var errLiftDenied = wire.Errorf(kerr.ClusterAuthorizationFailed,
	"Lifting a topic's protection takes the Alter permission on the cluster. Ask an administrator to set %s=false.", metadata.ProtectedKey)

// needsToSet returns an error if a setting would lift a topic's protection, and the caller is no administrator. An app's user
// may alter its own topics, so the topic's permission isn't enough. The controller refuses all other ways to end a protection.
//
// The check also applies to a topic that isn't protected yet. This node may not have heard of a new protection. Besides, an app
// takes "false" for an administrator's decision and doesn't protect such a topic, so a tenant could otherwise prevent the protection.
func (c Caller) needsToSet(name string, value *string) *kerr.Error {
	lifts := name == metadata.ProtectedKey && value != nil && !strings.EqualFold(*value, "true")
	if lifts && c.Needs(Alter, OnCluster, TheCluster) != nil {
		return errLiftDenied
	}
	return nil
}

func (c Caller) needsConfig(operation kmsg.ACLOperation, kind kmsg.ConfigResourceType, name string) *kerr.Error {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		return c.Needs(operation, OnTopic, name)
	case kmsg.ConfigResourceTypeGroupConfig:
		return c.Needs(operation, OnGroup, name)
	}
	return c.Needs(operation, OnCluster, TheCluster)
}
