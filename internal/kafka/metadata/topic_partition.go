package metadata

import (
	"cmp"
	"iter"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicPartition identifies a partition by the name of its topic.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// Compare orders partitions by topic and number.
func (p TopicPartition) Compare(q TopicPartition) int {
	return cmp.Or(strings.Compare(p.Topic, q.Topic), cmp.Compare(p.Partition, q.Partition))
}

// listedTopic is how many Kafka messages list a topic's partitions. Each message has its own name for this type.
type listedTopic = struct {
	Topic       string
	Partitions  []int32
	UnknownTags kmsg.Tags
}

// ByTopic lists partitions for a Kafka message. It keeps their order, so only adjacent partitions share an element.
func ByTopic[T ~listedTopic](partitions []TopicPartition) (topics []T) {
	var numbers []int32
	for i, p := range partitions {
		numbers = append(numbers, p.Partition)
		if i+1 == len(partitions) || partitions[i+1].Topic != p.Topic {
			topics = append(topics, T{Topic: p.Topic, Partitions: numbers})
			numbers = nil
		}
	}
	return topics
}

// Flatten yields the partitions that a Kafka message lists, in their order.
func Flatten[T ~listedTopic](topics []T) iter.Seq[TopicPartition] {
	return func(yield func(TopicPartition) bool) {
		for _, t := range topics {
			for _, number := range listedTopic(t).Partitions {
				if !yield(TopicPartition{listedTopic(t).Topic, number}) {
					return
				}
			}
		}
	}
}
