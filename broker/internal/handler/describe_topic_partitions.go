package handler

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// DescribeTopicPartitions (key 75), version 0: KIP-966. It returns topics sorted by name. If the
// response is full, it contains the position for the next request.

// maxDescribedPartitions bounds a response. It is Kafka's max.request.partition.size.limit.
const maxDescribedPartitions = 2000

func describeTopicPartitions(h *Handler, request *wire.Request, body *kmsg.DescribeTopicPartitionsRequest,
	response *kmsg.DescribeTopicPartitionsResponse) *kerr.Error {
	image := h.Image()
	who := h.authorizer.Caller(request)
	names := describedNames(image, body)
	if c := body.Cursor; c != nil {
		at, found := slices.BinarySearch(names, c.Topic)
		if c.Partition < 0 || (!found && len(body.Topics) > 0) {
			return kerr.InvalidRequest
		}
		names = names[at:]
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		if len(body.Topics) == 0 {
			return !who.May(authorize.Describe, authorize.OnTopic, name)
		}
		err := who.Needs(authorize.Describe, authorize.OnTopic, name)
		if err != nil {
			denied := kmsg.NewDescribeTopicPartitionsResponseTopic()
			denied.Topic = &name
			denied.ErrorCode = err.Code
			response.Topics = append(response.Topics, denied)
		}
		return err != nil
	})
	denied := len(response.Topics)
	left := min(max(int(body.ResponsePartitionLimit), 1), maxDescribedPartitions)
	for _, name := range names {
		from := 0
		if body.Cursor != nil && body.Cursor.Topic == name {
			from = int(body.Cursor.Partition)
		}
		if left == 0 {
			response.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name}
			break
		}
		topic, ok := image.Topic(name)
		if !ok {
			response.Topics = append(response.Topics, namedTopic(name, missingTopicCode(name)))
			continue
		}
		from = min(from, len(topic.Partitions))
		to := min(from+left, len(topic.Partitions))
		response.Topics = append(response.Topics, describePartitions(image, request.Conn.Listener, topic, from, to))
		left -= to - from
		if to < len(topic.Partitions) {
			response.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: int32(to)}
			break
		}
	}
	for i := denied; i < len(response.Topics); i++ {
		response.Topics[i].AuthorizedOperations = who.Operations(authorize.OnTopic, *response.Topics[i].Topic)
	}
	return nil
}

// describedNames returns the requested topic names in sorted order. An empty request means all topics.
func describedNames(image *metadata.Image, body *kmsg.DescribeTopicPartitionsRequest) []string {
	var names []string
	if len(body.Topics) == 0 {
		for _, t := range image.Topics() {
			names = append(names, t.Name)
		}
		return names
	}
	for i := range body.Topics {
		names = append(names, body.Topics[i].Topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func namedTopic(name string, code int16) kmsg.DescribeTopicPartitionsResponseTopic {
	t := kmsg.NewDescribeTopicPartitionsResponseTopic()
	t.Topic = &name
	t.ErrorCode = code
	t.IsInternal = metadata.IsInternal(name)
	return t
}

// describePartitions describes a topic's partitions in the range [from, to).
func describePartitions(image *metadata.Image, listener string, topic *metadata.Topic, from, to int) kmsg.DescribeTopicPartitionsResponseTopic {
	t := namedTopic(topic.Name, 0)
	t.TopicID = topic.ID
	for i := from; i < to; i++ {
		source := &topic.Partitions[i]
		p := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
		p.Partition = source.ID
		p.LeaderID = source.Leader
		p.LeaderEpoch = source.LeaderEpoch
		p.Replicas = source.Replicas
		p.ISR = source.ISR
		// Java clients fail on null here, although the schema allows it.
		p.EligibleLeaderReplicas = append([]int32{}, source.ELR...)
		p.LastKnownELR = append([]int32{}, source.LastKnownELR...)
		p.OfflineReplicas = offlineReplicas(image, listener, source)
		if code := leaderCode(image, listener, source.Leader, true); code != 0 {
			p.ErrorCode = code
			p.LeaderID = -1
		}
		t.Partitions = append(t.Partitions, p)
	}
	return t
}
