package topics

import (
	"context"
	"io"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/keys"
)

const (
	// sampledPartitions is the number of partitions that OldestKeys reads at each end of a topic. The first ones are the oldest, and
	// the last ones show best whether the producers use another partitioner.
	sampledPartitions = 8
	// sampleTimeout limits how long the check for added partitions can delay a task.
	sampleTimeout = 15 * time.Second
)

// OldestKeys reads the first keys of a topic with a number of partitions. from returns the offset at which a partition begins. After
// an error, the result has what was read before.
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

// checkResized reports an input that the app begins to read, if it has records from before it got more partitions and an operator
// relies on the partitions of its keys. Such a key would have two tasks: one for its older records and one for its newer ones.
//
// Only the task of the first partition calls it, before its first commit. So it runs once for the whole app, and a crash cannot
// skip it. It does not stop the app, because the results are right if the old keys never come again.
func (m *Manager) checkResized(ctx context.Context, s plan.Source) {
	partitions := m.Layout().Partitions[s.Name]
	if !s.Keyed || s.Internal || s.Redrive || partitions < 2 {
		return
	}
	limited, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	oldest, err := OldestKeys(limited, m.client, s.Name, partitions, func(p client.Partition) int64 { return m.firstOffset(p, s.Start) })
	if oldest.IsResized() {
		m.monitor.FoundResized(s.Name)
	} else if err != nil && ctx.Err() == nil {
		m.log.Info().Err(err).Str("topic", s.Name).Msg("cannot check whether the topic has records from before it got more partitions")
	}
}

// firstOffset returns the offset before which a source without a committed offset reads nothing.
func (m *Manager) firstOffset(p client.Partition, start plan.Offset) int64 {
	if start != plan.Latest {
		return 0
	}
	return m.lastSettled().beginnings.Of(p, plantopic.TopicID(m.LastID(p.Topic).Topic))
}
