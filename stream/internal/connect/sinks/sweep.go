package sinks

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
	"github.com/leatlog/leat/topology/sink"
)

// After the cluster was restored from a backup, a target can have rows whose keys the app has never heard of. A sweep
// deletes them (see manifest.Restore):
//
//  1. The tasks send all of the table's rows to the sink's topic. Meanwhile, no writer writes to the target.
//  2. The writer of partition 0 passes the topic's unwritten records to the target, which deletes all rows with other keys.
//  3. That writer commits [checkpoint.Sink.RestoredTo], and all writers continue.
//
// So every remaining row has an unwritten record, which will replace or delete it.

const (
	// sweepPoll is how often a writer checks whether it may take the next step of a sweep.
	sweepPoll = 250 * time.Millisecond
	// sweepBatchBytes limits the size of the records that are passed to the target at once.
	sweepBatchBytes = 1 << 20
)

// awaitSweep returns once the target has been swept for the restored cluster with the given ID.
func (w *writer) awaitSweep(ctx context.Context, cluster string) error {
	w.log.Info().Msg("after a restore, a sink waits until the table's rows have been compared with its target")
	for range pause.Every(ctx, sweepPoll) {
		checkpoints, err := w.readAllCommitted(ctx)
		if err != nil || checkpoints[0].RestoredTo == checkpoint.SumOf(cluster) {
			return err
		}
		if w.partition.Partition == 0 {
			isCorrecting, err := w.isCorrecting(ctx)
			if err != nil {
				return err
			}
			if !isCorrecting {
				return w.sweep(ctx, cluster, checkpoints)
			}
		}
	}
	return ctx.Err()
}

// readAllCommitted returns the checkpoints of all the sink's partitions.
func (w *writer) readAllCommitted(ctx context.Context) ([]checkpoint.Sink, error) {
	partitions, err := w.cfg.Client.Partitions(ctx, w.partition.Topic)
	if err != nil {
		return nil, err
	}
	offsets, err := w.cfg.Client.CommittedOffsets(ctx, w.cfg.App, partitions)
	if err != nil {
		return nil, err
	}
	checkpoints := make([]checkpoint.Sink, len(partitions))
	for p, offset := range offsets {
		saved, err := legacy.DecodeSink(offset.Metadata)
		if err != nil {
			return nil, plantopic.RefuseCheckpoint(w.cfg.App, p, err)
		}
		if saved.IsFor(w.topic) {
			checkpoints[p.Partition] = saved
		}
	}
	return checkpoints, nil
}

// isCorrecting reports whether some task has yet to send its rows to the sink's topic.
func (w *writer) isCorrecting(ctx context.Context) (bool, error) {
	manifest, err := plantopic.ReadManifest(ctx, w.cfg.Client, w.cfg.App)
	if err != nil {
		return false, err
	}
	if manifest == nil {
		return false, fmt.Errorf("topic %q has lost the app's plan", plan.ManifestTopicName(w.cfg.App))
	}
	commits, err := plantopic.ReadCommits(ctx, w.cfg.Client, w.cfg.App, false)
	return deploy.IsCorrectingSink(manifest, w.partition.Topic, commits), err
}

func (w *writer) sweep(ctx context.Context, cluster string, checkpoints []checkpoint.Sink) error {
	// The target stores this position along with the sweep. So a process that was suspended can't sweep for a second time,
	// after the writers have continued.
	once := sink.Partition{Topic: w.partition.Topic, TopicID: "swept-for-" + cluster, Number: -1}
	deleted, err := w.Target.Sweep(ctx, once, func(keep func([]plan.Record) error) error {
		for n, saved := range checkpoints {
			p := client.Partition{Topic: w.partition.Topic, Partition: int32(n)}
			if err := w.eachBatchFrom(ctx, p, saved.Limit, keep); err != nil {
				return err
			}
		}
		return nil
	})
	switch {
	case errors.Is(err, sink.ErrFenced): // the sweep is done
	case errors.Is(err, sink.ErrShared):
		w.log.Warn().Err(err).Msg("the target keeps the rows that were only added after the restored instant: delete them yourself")
	case err != nil:
		return fmt.Errorf("delete the rows that the restored app doesn't have: %w", err)
	default:
		w.log.Info().Int64("rows", deleted).Msg("deleted the target's rows that the restored app doesn't have")
	}
	return nil
}

// eachBatchFrom passes a partition's committed records to each, from an offset up to the current end.
func (w *writer) eachBatchFrom(ctx context.Context, p client.Partition, from int64, each func([]plan.Record) error) error {
	var batch []plan.Record
	size := 0
	err := w.cfg.Client.ReadCommitted(ctx, p, from, client.LatestOffset, func(r *plan.Record) error {
		batch = append(batch, plan.CloneRecord(*r))
		size += len(r.Key) + len(r.Value)
		if len(batch) < maxBatch && size < sweepBatchBytes {
			return nil
		}
		full := batch
		batch, size = nil, 0
		return each(full)
	})
	if err != nil {
		return err
	}
	return each(batch)
}
