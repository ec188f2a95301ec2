package rescale

import (
	"context"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/lifecycle/offline"
)

// sampledRecords is how many of each partition's newest records usesOtherPartitioner reads.
const sampledRecords = 200

// usesOtherPartitioner reports whether an input's declaration or its newest records show that its producers don't use Kafka's
// partitioner.
func (r *rescale) usesOtherPartitioner(ctx context.Context, s plan.Source, partitions int32) (bool, error) {
	if s.Internal {
		return false, nil
	}
	if s.Partitioner != record.KafkaHash {
		return true, nil
	}
	all := partitionsOf(s.FullName(r.App), 0, partitions)
	starts, err := r.Client.ListOffsets(ctx, all, client.EarliestOffset, false)
	if err != nil {
		return false, err
	}
	ends, err := r.Client.ListOffsets(ctx, all, client.LatestOffset, true)
	if err != nil {
		return false, err
	}
	misplaced := false
	for _, p := range all {
		err := offline.EachRecord(ctx, r.Client, p, max(starts[p], ends[p]-sampledRecords), ends[p], func(sample *plan.Record) error {
			misplaced = misplaced || (sample.Key != nil && !wasPlacedByKafka(sample.Key, p.Partition, partitions))
			return nil
		})
		if err != nil {
			return false, err
		}
	}
	return misplaced, nil
}

// wasPlacedByKafka reports whether Kafka's partitioner puts a key into a partition, now or before an earlier rescale.
func wasPlacedByKafka(key []byte, partition, partitions int32) bool {
	for count := partitions; count > partition; count-- {
		if partitions%count == 0 && client.PartitionOf(key, count) == partition {
			return true
		}
	}
	return false
}
