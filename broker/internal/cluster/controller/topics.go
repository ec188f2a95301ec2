package controller

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

const (
	// maxRequestPartitions bounds how many partitions a request can create, as in Kafka.
	maxRequestPartitions = 10_000
	// maxRequestBytes bounds how much a request can add to the metadata log.
	maxRequestBytes = 4 << 20
)

// budget collects a request's changes, and tracks how many partitions and bytes the request may still add.
type budget struct {
	partitions, bytes int
	taken             []metadata.Change
}

func newBudget() *budget { return &budget{partitions: maxRequestPartitions, bytes: maxRequestBytes} }

// take adds changes to b.taken. It fails and takes nothing if they exceed the budget.
func (b *budget) take(changes []metadata.Change) *kerr.Error {
	partitions, bytes := b.partitions, b.bytes
	for _, change := range changes {
		bytes -= 256
		switch change := change.(type) {
		case *metadata.PartitionChange:
			partitions--
			bytes -= 24 * len(change.Replicas)
		case *metadata.ConfigChange:
			bytes -= len(change.Name) + len(change.Key)
			if change.Value != nil {
				bytes -= 2 * len(*change.Value)
			}
		}
	}
	if partitions < 0 {
		return wire.Errorf(kerr.PolicyViolation, "Excessively large number of partitions per request.")
	}
	if bytes < 0 {
		return wire.Errorf(kerr.PolicyViolation, "The request is too large for one entry of the metadata log. Split it.")
	}
	b.partitions = partitions
	b.bytes = bytes
	b.taken = append(b.taken, changes...)
	return nil
}

func (c *Controller) createTopics(request *kmsg.CreateTopicsRequest, response *kmsg.CreateTopicsResponse) *kerr.Error {
	before := c.image
	left := newBudget()
	var created []*metadata.Topic
	for t, repeated := range distinct(request.Topics, func(t *kmsg.CreateTopicsRequestTopic) string { return t.Topic }) {
		result := kmsg.NewCreateTopicsResponseTopic()
		changes, err := c.createTopic(t, repeated, &result)
		if err == nil {
			err = left.take(changes)
		}
		if err != nil {
			result = kmsg.NewCreateTopicsResponseTopic()
			setError(&result.ErrorCode, &result.ErrorMessage, err)
		} else {
			c.speculate(changes) // so that later topics in the request are checked for name collisions with this one
			topic, _ := c.image.Topic(t.Topic)
			created = append(created, topic)
		}
		result.Topic = t.Topic
		response.Topics = append(response.Topics, result)
	}
	c.image = before
	if !request.ValidateOnly {
		c.propose(left.taken)
		c.noteTooFewReplicas(created)
	}
	return nil
}

// createTopic returns the changes that create one topic, and fills in result.
func (c *Controller) createTopic(t *kmsg.CreateTopicsRequestTopic, repeated bool, result *kmsg.CreateTopicsResponseTopic) ([]metadata.Change, *kerr.Error) {
	if err := c.checkName(t.Topic, repeated); err != nil {
		return nil, err
	}
	config := map[string]string{}
	for _, kv := range t.Configs {
		if kv.Value == nil {
			return nil, wire.Errorf(kerr.InvalidConfig, "Null value not supported for topic configs: %.100s", kv.Name)
		}
		config[kv.Name] = *kv.Value
	}
	normal, err := c.normalizeConfig(t.Topic, config)
	if err != nil {
		return nil, err
	}
	normal = c.pinIfProtected(normal)
	partitions, err := c.assign(t)
	if err != nil {
		return nil, err
	}
	id, failed := c.cfg.NewTopicID()
	if failed != nil {
		return nil, wire.Errorf(kerr.UnknownServerError, "Cannot generate a topic ID: %v", failed)
	}
	changes := make([]metadata.Change, 0, 1+len(partitions)+len(normal))
	changes = append(changes, &metadata.TopicChange{Name: t.Topic, ID: id})
	rules := c.rules(&metadata.Topic{Config: normal})
	for n, replicas := range partitions {
		changes = append(changes, c.newPartition(id, n, replicas, rules))
	}
	for _, key := range metadata.ConfigNames(normal) {
		value := normal[key]
		changes = append(changes, metadata.TopicConfigChange(t.Topic, id, key, &value))
	}
	result.TopicID = id
	result.NumPartitions = int32(len(partitions))
	result.ReplicationFactor = int16(len(partitions[0]))
	// As in Kafka, the response echoes the request's values without normalizing them.
	echoed := maps.Clone(normal)
	maps.Copy(echoed, config)
	for _, c := range c.image.DescribeTopicConfigs(echoed, len(partitions[0]), -1, c.cfg.TopicDefaults) {
		result.Configs = append(result.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: c.Name, Value: c.Value, Source: int8(c.Source)})
	}
	return changes, nil
}

func (c *Controller) checkName(name string, repeated bool) *kerr.Error {
	if repeated {
		return wire.Errorf(kerr.InvalidRequest, "Duplicate topic name.")
	}
	if name == metadata.ClusterTopic {
		return wire.Errorf(kerr.InvalidRequest, "Creation of internal topic %s is prohibited.", name)
	}
	if err := metadata.ValidateTopicName(name); err != nil {
		return wire.Errorf(kerr.InvalidTopicException, "%s", err)
	}
	if _, ok := c.image.Topic(name); ok {
		return wire.Errorf(kerr.TopicAlreadyExists, "Topic '%s' already exists.", name)
	}
	if other, ok := c.image.Collision(name); ok {
		return wire.Errorf(kerr.InvalidTopicException, "Topic '%s' collides with existing topic: %s", name, other)
	}
	return nil
}

// assign returns the replicas for each partition of a new topic, as chosen by the client or by [Controller.place].
func (c *Controller) assign(t *kmsg.CreateTopicsRequestTopic) ([][]int32, *kerr.Error) {
	if len(t.ReplicaAssignment) > 0 {
		return c.manualAssignment(t)
	}
	partitions, replication := int(t.NumPartitions), int(t.ReplicationFactor)
	if replication < -1 || replication == 0 {
		return nil, wire.Errorf(kerr.InvalidReplicationFactor, "Replication factor must be larger than 0, or -1 to use the default value.")
	}
	if partitions < -1 || partitions == 0 {
		return nil, wire.Errorf(kerr.InvalidPartitions, "Number of partitions was set to an invalid non-positive value.")
	}
	if partitions == -1 {
		partitions = int(c.cfg.Partitions)
	}
	if replication == -1 {
		replication = c.defaultReplicationFactor()
	}
	if partitions > maxRequestPartitions {
		return nil, wire.Errorf(kerr.PolicyViolation, "Excessively large number of partitions per request.")
	}
	return c.place(c.image.PartitionCount(), partitions, replication)
}

func (c *Controller) manualAssignment(t *kmsg.CreateTopicsRequestTopic) ([][]int32, *kerr.Error) {
	if t.ReplicationFactor != -1 {
		return nil, wire.Errorf(kerr.InvalidRequest, "A manual partition assignment was specified, but replication factor was not set to -1.")
	}
	if t.NumPartitions != -1 {
		return nil, wire.Errorf(kerr.InvalidRequest, "A manual partition assignment was specified, but numPartitions was not set to -1.")
	}
	partitions := make([][]int32, len(t.ReplicaAssignment))
	for _, a := range t.ReplicaAssignment {
		if a.Partition < 0 || int(a.Partition) >= len(partitions) || partitions[a.Partition] != nil {
			return nil, wire.Errorf(kerr.InvalidReplicaAssignment, "partitions should be a consecutive 0-based integer sequence")
		}
		if err := c.checkAssignment(int(a.Partition), a.Replicas, nil, len(t.ReplicaAssignment[0].Replicas)); err != nil {
			return nil, err
		}
		partitions[a.Partition] = slices.Clone(a.Replicas)
	}
	return partitions, nil
}

func (c *Controller) deleteTopics(request *kmsg.DeleteTopicsRequest, response *kmsg.DeleteTopicsResponse) *kerr.Error {
	type key struct {
		name string
		id   metadata.UUID
	}
	keyOf := func(t *kmsg.DeleteTopicsRequestTopic) key {
		if t.Topic != nil {
			return key{*t.Topic, t.TopicID}
		}
		return key{id: t.TopicID}
	}
	gone := map[metadata.UUID]bool{}
	var changes []metadata.Change
	for t, repeated := range distinct(request.Topics, keyOf) {
		result := kmsg.DeleteTopicsResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		topic, err := c.findTopic(t.Topic, t.TopicID)
		switch {
		case repeated, err == nil && gone[topic.ID]:
			err = wire.Errorf(kerr.InvalidRequest, "Duplicate topic name or id.")
		case err != nil:
		case metadata.IsInternal(topic.Name):
			err = wire.Errorf(kerr.InvalidTopicException, "Topic '%s' is internal and cannot be deleted.", topic.Name)
		case metadata.IsProtected(topic.Config):
			err = refuseProtected(topic.Name, "it cannot be deleted")
		default:
			gone[topic.ID] = true
			result.Topic = &topic.Name
			result.TopicID = topic.ID
			changes = append(changes, &metadata.TopicRemovedChange{ID: topic.ID})
		}
		setError(&result.ErrorCode, &result.ErrorMessage, err)
		response.Topics = append(response.Topics, result)
	}
	c.propose(changes)
	return nil
}

func (c *Controller) findTopic(name *string, id metadata.UUID) (*metadata.Topic, *kerr.Error) {
	switch {
	case name == nil && id.IsZero():
		return nil, wire.Errorf(kerr.InvalidRequest, "Neither topic name nor id were specified.")
	case name != nil && !id.IsZero():
		return nil, wire.Errorf(kerr.InvalidRequest, "You may not specify both topic name and topic id.")
	case name != nil:
		if t, ok := c.image.Topic(*name); ok {
			return t, nil
		}
		return nil, wire.Errorf(kerr.UnknownTopicOrPartition, "This server does not host this topic-partition.")
	}
	if t, ok := c.image.TopicByID(id); ok {
		return t, nil
	}
	return nil, wire.Errorf(kerr.UnknownTopicID, "This server does not host this topic ID.")
}

func (c *Controller) createPartitions(request *kmsg.CreatePartitionsRequest, response *kmsg.CreatePartitionsResponse) *kerr.Error {
	left := newBudget()
	for t, repeated := range distinct(request.Topics, func(t *kmsg.CreatePartitionsRequestTopic) string { return t.Topic }) {
		changes, err := c.morePartitions(t, repeated)
		if err == nil {
			err = left.take(changes)
		}
		result := kmsg.CreatePartitionsResponseTopic{Topic: t.Topic}
		setError(&result.ErrorCode, &result.ErrorMessage, err)
		response.Topics = append(response.Topics, result)
	}
	if !request.ValidateOnly {
		c.propose(left.taken)
	}
	return nil
}

func (c *Controller) morePartitions(t *kmsg.CreatePartitionsRequestTopic, repeated bool) ([]metadata.Change, *kerr.Error) {
	if repeated {
		return nil, wire.Errorf(kerr.InvalidRequest, "Duplicate topic name.")
	}
	topic, err := c.findTopic(&t.Topic, metadata.UUID{})
	if err != nil {
		return nil, err
	}
	have, want := len(topic.Partitions), int(t.Count)
	width := topic.Partitions[0].TargetFactor()
	switch {
	case metadata.IsInternal(topic.Name):
		return nil, wire.Errorf(kerr.InvalidTopicException, "Topic '%s' is internal and cannot get more partitions, because its partition count "+
			"decides where each group or transaction is stored. To spread its load, move its partitions with `leat cluster rebalance`.", topic.Name)
	case want == have:
		return nil, wire.Errorf(kerr.InvalidPartitions, "Topic already has %d partition(s).", have)
	case want < have:
		return nil, wire.Errorf(kerr.InvalidPartitions, "The topic %s currently has %d partition(s); %d would not be an increase.", t.Topic, have, want)
	case want-have > maxRequestPartitions:
		return nil, wire.Errorf(kerr.PolicyViolation, "Excessively large number of partitions per request.")
	}
	var partitions [][]int32
	if t.Assignment != nil {
		if len(t.Assignment) != want-have {
			return nil, wire.Errorf(kerr.InvalidReplicaAssignment,
				"Attempted to add %d additional partition(s), but only %d assignment(s) were specified.", want-have, len(t.Assignment))
		}
		for n, a := range t.Assignment {
			if err := c.checkAssignment(have+n, a.Replicas, nil, width); err != nil {
				return nil, err
			}
			partitions = append(partitions, slices.Clone(a.Replicas))
		}
	} else if partitions, err = c.place(c.image.PartitionCount(), want-have, width); err != nil {
		return nil, err
	}
	var changes []metadata.Change
	rules := c.rules(topic)
	for n, replicas := range partitions {
		changes = append(changes, c.newPartition(topic.ID, have+n, replicas, rules))
	}
	return changes, nil
}
