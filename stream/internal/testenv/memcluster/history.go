package memcluster

import (
	"context"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

// Commits implements [worker.CommitsCluster].
func (h *Host) Commits(_ context.Context, partitions []client.Partition) (commits []checkpoint.Commit, _ error) {
	for _, p := range partitions {
		if o, found := h.cluster.committed[p]; found {
			commits = append(commits, checkpoint.Commit{Offset: o.Offset, Checkpoint: o.Checkpoint})
		}
	}
	return commits, nil
}

// ListOffsets implements [worker.HistoryCluster].
func (h *Host) ListOffsets(_ context.Context, partitions []client.Partition, which int64) (map[client.Partition]int64, error) {
	h.cluster.OffsetLookups++
	offsets := map[client.Partition]int64{}
	for _, p := range partitions {
		if which == client.LatestOffset {
			offsets[p] = h.cluster.end(p)
		}
	}
	return offsets, nil
}

// FetchHistory implements [worker.HistoryCluster].
func (h *Host) FetchHistory(p client.Partition, from int64) worker.Feed {
	return &feed{host: h, partition: p, next: from}
}
