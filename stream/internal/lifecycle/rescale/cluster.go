package rescale

import (
	"context"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// ends returns the ends of a topic's first partitions. They include the records of open transactions.
func (r *rescale) ends(ctx context.Context, topic string, count int32) (ends []int64, err error) {
	partitions := client.PartitionRange(topic, 0, count)
	found, err := r.Client.ListOffsets(ctx, partitions, client.LatestOffset, false)
	for _, p := range partitions {
		ends = append(ends, found[p])
	}
	return ends, err
}

// eachRecord reads the committed records between two offsets, and commits the output transaction whenever it fills up.
func (r *rescale) eachRecord(ctx context.Context, p client.Partition, from, to int64, each func(*plan.Record) error) error {
	return r.Client.ReadCommitted(ctx, p, from, to, func(record *plan.Record) error {
		if err := each(record); err != nil || r.out == nil || !r.out.IsFullAfter(record) {
			return err
		}
		return r.out.Commit(ctx)
	})
}
