package replay

import (
	"context"
	"math"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

// This file gives old records the same table rows in a replay as they got in the deployed app, see [checkpoint.FirstRead].

var _ worker.HistoryCluster = (*engine)(nil)

// firstRead implements task.Shared.Replayed.
func (e *engine) firstRead(topic, via string, partition int32) (checkpoint.FirstRead, bool) {
	var commits []checkpoint.Commit
	hasRead := false
	for p, commit := range e.deployed.committed {
		hasRead = hasRead || p.Topic == topic
		if p.Partition == partition {
			commits = append(commits, commit)
		}
	}
	return checkpoint.FirstReadIn(commits, topic, via), hasRead
}

func (e *engine) ListOffsets(ctx context.Context, partitions []client.Partition, which int64) (map[client.Partition]int64, error) {
	return e.Client.ListOffsets(ctx, partitions, which, true)
}

// FetchHistory ignores the replay's range, because last January's orders need the customers that were imported today.
func (e *engine) FetchHistory(p client.Partition, from int64) worker.Feed {
	f := &inputFeed{engine: e, partition: p, next: from, end: math.MaxInt64}
	e.feeds = append(e.feeds, f)
	return historyFeed{f}
}

// historyFeed counts its chunks as progress, because no task commits while it reads a history.
type historyFeed struct{ *inputFeed }

func (f historyFeed) Next() (*worker.Chunk, error) {
	chunk, err := f.inputFeed.Next()
	if chunk != nil {
		f.engine.moved = time.Now()
	}
	return chunk, err
}
