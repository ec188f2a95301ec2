package runner

import (
	"context"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

var (
	_ worker.HistoryCluster = (*cluster)(nil)
	_ worker.CommitsCluster = (*cluster)(nil)
)

// Commits implements [worker.CommitsCluster].
func (c *cluster) Commits(ctx context.Context, partitions []client.Partition) ([]checkpoint.Commit, error) {
	fetched, err := c.cfg.Client.CommittedSoFar(ctx, c.cfg.Worker.App, partitions)
	if err != nil {
		return nil, err
	}
	offsets, err := plantopic.DecodeOffsets(c.cfg.Worker.App, fetched)
	return slices.Collect(maps.Values(offsets)), err
}

// ListOffsets implements [worker.HistoryCluster].
func (c *cluster) ListOffsets(ctx context.Context, partitions []client.Partition, which int64) (map[client.Partition]int64, error) {
	return c.cfg.Client.ListOffsets(ctx, partitions, which, true)
}

// FetchHistory implements [worker.HistoryCluster].
func (c *cluster) FetchHistory(p client.Partition, from int64) worker.Feed {
	return c.intake.Add(p, [16]byte{}, from, client.ResetForward)
}
