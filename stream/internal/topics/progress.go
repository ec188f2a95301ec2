package topics

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/pause"
)

const (
	// progressInterval is the pause between two measurements of the progress, and between two looks at the
	// committed offsets.
	progressInterval = 500 * time.Millisecond
	// outageAfter is the time after which a request without a response counts as an outage.
	outageAfter = 5 * time.Second
)

// Progress returns the last measured progress of a sub-topology. It is safe for concurrent use.
func (m *Manager) Progress(sub int) plan.Progress {
	stored, _ := m.progress.Load(sub)
	progress, _ := stored.(plan.Progress)
	return progress
}

// MeasureProgress measures the progress of the sub-topologies that need it, until ctx ends.
//
// It asks the cluster, because a task cannot see why it gets no records. They may wait in front of a
// repartition topic, in a task of another process.
func (m *Manager) MeasureProgress(ctx context.Context) {
	var wait sync.WaitGroup
	for _, sub := range m.plan.SubTopologies {
		if sub.NeedsProgress() {
			wait.Go(func() { m.measureProgressOf(ctx, sub.ID) })
		}
	}
	wait.Wait()
}

func (m *Manager) measureProgressOf(ctx context.Context, sub int) {
	stages := m.plan.Upstream(m.app, sub)
	var available int64
	for pause.For(ctx, progressInterval) {
		begin := m.cfg.Now().UnixMilli()
		if err := m.awaitProcessed(ctx, stages); err != nil {
			if available != 0 && ctx.Err() == nil {
				m.log.Warn().Err(err).Msg("looking for unprocessed input failed; idle windows, WallTTL and JoinTableWithin wait until it succeeds")
			}
			available = 0
			continue
		}
		if available == 0 {
			available = m.cfg.Now().UnixMilli() // not begin, which may be during the outage
		}
		m.progress.Store(sub, plan.Progress{Complete: begin, Available: available})
	}
}

// awaitProcessed waits until the records that exist now have passed all stages, see [plan.Physical.Upstream].
// It includes the records of open transactions.
func (m *Manager) awaitProcessed(ctx context.Context, stages [][]string) error {
	for _, topics := range stages {
		var partitions []client.Partition
		for _, topic := range topics {
			for p := range m.Layout().Partitions[topic] {
				partitions = append(partitions, client.Partition{Topic: topic, Partition: p})
			}
		}
		within, cancel := context.WithTimeout(ctx, outageAfter)
		ends, err := m.client.ListOffsets(within, partitions, client.LatestOffset, false)
		cancel()
		if err != nil {
			return err
		}
		if err := m.awaitCommitted(ctx, partitions, ends); err != nil {
			return err
		}
	}
	return nil
}

// awaitCommitted waits until the app has committed the partitions up to their ends, and the results of the
// asynchronous calls for these records. It overwrites partitions.
func (m *Manager) awaitCommitted(ctx context.Context, partitions []client.Partition, ends map[client.Partition]int64) error {
	reached := make(map[client.Partition]int64) // wall time by which the records had arrived in their task
	for {
		within, cancel := context.WithTimeout(ctx, outageAfter)
		committed, err := m.client.CommittedOffsets(within, m.app, partitions)
		cancel()
		if err != nil {
			return err
		}
		partitions = slices.DeleteFunc(partitions, func(p client.Partition) bool {
			if committed[p].Offset < ends[p] {
				return false
			}
			if reached[p] == 0 {
				reached[p] = m.cfg.Now().UnixMilli()
			}
			calling := plan.ParseNote(committed[p].Metadata).Calling
			return calling == 0 || calling > reached[p]
		})
		if len(partitions) == 0 || !pause.For(ctx, progressInterval) {
			return ctx.Err()
		}
	}
}
