package rescale

import (
	"context"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/topics/keys"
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
	all := client.PartitionRange(s.FullName(r.ID), 0, partitions)
	starts, ends, err := r.Client.Bounds(ctx, all, true)
	if err != nil {
		return false, err
	}
	var sample keys.Sample
	for _, p := range all {
		err := r.Client.ReadCommitted(ctx, p, max(starts[p], ends[p]-sampledRecords), ends[p], func(newest *plan.Record) error {
			sample.Add(newest.Key, p.Partition, partitions)
			return nil
		})
		if err != nil {
			return false, err
		}
	}
	return sample.HasStrays(), nil
}
