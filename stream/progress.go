package stream

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

const (
	// progressInterval is the pause between two measurements of the progress, and between two looks at the
	// committed offsets.
	progressInterval = 500 * time.Millisecond
	// outageAfter is the time after which a request without a response counts as an outage.
	outageAfter = 5 * time.Second
)

// progressOf returns the last measured progress of a sub-topology. It is safe for concurrent use.
func (a *App) progressOf(sub int) plan.Progress {
	stored, _ := a.progress.Load(sub)
	progress, _ := stored.(plan.Progress)
	return progress
}

// measureProgress measures the progress of the sub-topologies that need it, until ctx ends.
//
// It asks the cluster, because a task cannot see why it gets no records. They may wait in front of a
// repartition topic, in a task of another process.
func (a *App) measureProgress(ctx context.Context) {
	var wait sync.WaitGroup
	for _, sub := range a.plan.SubTopologies {
		if sub.NeedsProgress() {
			wait.Go(func() { a.measureProgressOf(ctx, sub.ID) })
		}
	}
	wait.Wait()
}

func (a *App) measureProgressOf(ctx context.Context, sub int) {
	stages := a.plan.Upstream(a.cfg.AppID, sub)
	var available int64
	for pauseFor(ctx, progressInterval) {
		begin := a.cfg.Clock.Now().UnixMilli()
		if err := a.awaitProcessed(ctx, stages); err != nil {
			if available != 0 && ctx.Err() == nil {
				a.log.Warn().Err(err).Msg("looking for unprocessed input failed; idle windows, WallTTL and JoinTableWithin wait until it succeeds")
			}
			available = 0
			continue
		}
		if available == 0 {
			available = a.cfg.Clock.Now().UnixMilli() // not begin, which may be during the outage
		}
		a.progress.Store(sub, plan.Progress{Complete: begin, Available: available})
	}
}

// awaitProcessed waits until the records that exist now have passed all stages, see [plan.Physical.Upstream].
// It includes the records of open transactions.
func (a *App) awaitProcessed(ctx context.Context, stages [][]string) error {
	for _, topics := range stages {
		var partitions []client.Partition
		for _, topic := range topics {
			for p := range a.layout.Load().Partitions[topic] {
				partitions = append(partitions, client.Partition{Topic: topic, Partition: p})
			}
		}
		within, cancel := context.WithTimeout(ctx, outageAfter)
		ends, err := a.client.ListOffsets(within, partitions, client.LatestOffset, false)
		cancel()
		if err != nil {
			return err
		}
		if err := a.awaitCommitted(ctx, partitions, ends); err != nil {
			return err
		}
	}
	return nil
}

// awaitCommitted waits until the app has committed the partitions up to their ends, and the results of the
// asynchronous calls for these records. It overwrites partitions.
func (a *App) awaitCommitted(ctx context.Context, partitions []client.Partition, ends map[client.Partition]int64) error {
	reached := make(map[client.Partition]int64) // wall time by which the records had arrived in their task
	for {
		within, cancel := context.WithTimeout(ctx, outageAfter)
		committed, err := a.client.CommittedOffsets(within, a.cfg.AppID, partitions)
		cancel()
		if err != nil {
			return err
		}
		partitions = slices.DeleteFunc(partitions, func(p client.Partition) bool {
			if committed[p].Offset < ends[p] {
				return false
			}
			if reached[p] == 0 {
				reached[p] = a.cfg.Clock.Now().UnixMilli()
			}
			calling := plan.ParseNote(committed[p].Metadata).Calling
			return calling == 0 || calling > reached[p]
		})
		if len(partitions) == 0 || !pauseFor(ctx, progressInterval) {
			return ctx.Err()
		}
	}
}
