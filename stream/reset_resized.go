package stream

import (
	"context"
	"io"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// resizeSample is the number of records at the beginning of a partition whose keys a reset checks.
const resizeSample = 50

// findResized marks the inputs by which state is partitioned, and which have records from before they got more partitions.
//
// An app that reads such a topic again gives a key two tasks: one for its older records and one for its newer ones. The cluster does
// not remember that partitions were added, but the oldest keys show it. Each is where Kafka's partitioner would put it with some
// number of partitions, and not all of them with the present one. Keys of another partitioner fail that test in the last partitions.
func (r *reset) findResized(ctx context.Context, topics map[string]*client.Topic) error {
	moved, foreign := map[string]bool{}, map[string]bool{}
	for _, in := range r.report.Inputs {
		partitions := int32(len(topics[in.Topic].Partitions))
		if partitions == 1 || len(in.Feeds) == 0 || foreign[in.Topic] ||
			!slices.ContainsFunc(r.manifest.Stores, func(s plan.ManifestStore) bool { return slices.Contains(s.Sources, in.Topic) }) {
			continue
		}
		p, seen := client.Partition{Topic: in.Topic, Partition: in.Partition}, 0
		ends, err := r.client.ListOffsets(ctx, []client.Partition{p}, client.LatestOffset, false)
		if err != nil {
			return err
		}
		err = r.client.ReadRange(ctx, p, in.To, ends[p], false, func(record *plan.Record) error {
			if record.Key != nil {
				n := partitions
				for n > p.Partition && client.PartitionOf(record.Key, n) != p.Partition {
					n--
				}
				moved[p.Topic], foreign[p.Topic] = moved[p.Topic] || n < partitions, foreign[p.Topic] || n == p.Partition
			}
			if seen++; seen == resizeSample {
				return io.EOF
			}
			return nil
		})
		if err != nil && ctx.Err() != nil { // an input that cannot be read must not prevent a reset, which can be the way to skip it
			return err
		}
	}
	for i := range r.report.Inputs {
		in := &r.report.Inputs[i]
		in.Resized = in.Resized || moved[in.Topic] && !foreign[in.Topic]
	}
	return nil
}
