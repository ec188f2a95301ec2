package metadata

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestByTopicKeepsTheOrder(t *testing.T) {
	partitions := []TopicPartition{{"a", 2}, {"a", 0}, {"b", 1}, {"a", 1}}
	topics := ByTopic[kmsg.DescribeProducersRequestTopic](partitions)
	if got := slices.Collect(Flatten(topics)); len(topics) != 3 || !slices.Equal(got, partitions) {
		t.Errorf("%v is listed as %+v, and flattened to %v", partitions, topics, got)
	}
}
