package sources

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/topology/source"
)

// layoutTimeout is how long a source waits for the app to notice that the source's topic has more partitions.
const layoutTimeout = time.Minute

// writeEvent writes a stream's record.
func (s *session) writeEvent(at time.Time, r source.Record[[]byte, []byte]) error {
	n := s.topic.Partitions()
	partition := int32(0)
	if _, keepsPartitions := s.Partitioned(); keepsPartitions {
		partition = r.Partition
	} else if r.Key != nil && n > 1 {
		partition = client.PartitionOf(r.Key, n)
	}
	if partition >= n {
		return fmt.Errorf("the input has a new partition %d, so the source will restart and add it to topic %q", partition, s.Topic)
	}
	if err := s.topic.Append(partition, at.UnixMilli(), r.Key, r.Value, r.Headers); err != nil {
		return err
	}
	s.open.records++
	return nil
}

// matchPartitions gives the topic of a [source.Partitioned] at least as many partitions as the source's input has.
//
// It then waits until the app reads those partitions. Otherwise, a backlog in the other partitions could close windows for
// which the new ones have records.
func (f *feed) matchPartitions(ctx context.Context) error {
	input, ok := f.Partitioned()
	if !ok {
		return nil
	}
	want, err := input.Partitions(ctx)
	isRead := func() bool { return f.cfg.Topics.Layout().Partitions[f.Topic] >= want }
	if err != nil || isRead() {
		return err
	}
	existing, err := f.cfg.Client.Partitions(ctx, f.Topic)
	if err != nil {
		return err
	}
	if len(existing) < int(want) {
		f.log.Info().Int32("partitions", want).Msg("a source's input has gained partitions; adding them to the source's topic")
		if err := f.cfg.Client.AddPartitions(ctx, int(want), f.Topic); err != nil {
			return fmt.Errorf("the input now has %d partitions: %w: run `leat topic add-partitions %s --total %[1]d`", want, err, f.Topic)
		}
	}
	f.cfg.Watcher.CheckNow()
	for began := time.Now(); !isRead(); {
		if !pause.For(ctx, pollInterval) {
			return ctx.Err()
		}
		if time.Since(began) > layoutTimeout {
			return fmt.Errorf("the app doesn't read the new partitions of topic %q yet: if this persists, restart the process", f.Topic)
		}
	}
	return nil
}
