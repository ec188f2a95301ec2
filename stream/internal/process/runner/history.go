package runner

import (
	"context"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

var _ worker.HistoryCluster = (*cluster)(nil)

// ListOffsets implements [worker.HistoryCluster].
func (c *cluster) ListOffsets(ctx context.Context, partitions []client.Partition, which int64) (map[client.Partition]int64, error) {
	return c.cfg.Client.ListOffsets(ctx, partitions, which, true)
}

// FetchHistory implements [worker.HistoryCluster].
func (c *cluster) FetchHistory(p client.Partition, from int64) worker.Feed {
	return c.intake.Add(p, [16]byte{}, from, client.ResetForward)
}
