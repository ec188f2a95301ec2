package topics

import (
	"context"
	"io"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// sampledPartitions is how many of a topic's lowest-numbered and highest-numbered partitions OldestKeys reads. The
// low ones are the oldest, and the high ones best reveal a different partitioner.
const sampledPartitions = 8

// OldestKeys samples the first keys in a topic's partitions. from returns the offset at which to start in each
// partition. On error, the result contains the keys read so far.
func OldestKeys(ctx context.Context, c *client.Client, topic string, partitions int32, from func(client.Partition) int64) (*keys.Oldest, error) {
	oldest := keys.NewOldest(partitions)
	for n := range partitions {
		if n >= sampledPartitions && n < partitions-sampledPartitions {
			continue
		}
		p := client.Partition{Topic: topic, Partition: n}
		_, err := c.ReadToEnd(ctx, p, from(p), func(r *plan.Record) error {
			if oldest.Add(r.Key, n) {
				return io.EOF
			}
			return nil
		})
		if err != nil {
			return oldest, err
		}
	}
	return oldest, nil
}
