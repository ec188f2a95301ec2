package drain

import (
	"context"
	"maps"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/stream/internal/topics"
)

// Backlog waits for an app to read its input. It looks only at committed offsets, so the app may run in other
// processes. It keeps no state, and is safe for concurrent use.
type Backlog struct {
	app    string
	client *client.Client
	topics *topics.Set
}

// NewBacklog returns the Backlog of an app.
func NewBacklog(c *client.Client, app string, set *topics.Set) *Backlog {
	return &Backlog{app: app, client: c, topics: set}
}

// StableEnds returns the last stable offsets of some topics. It omits empty partitions, in which the app may never commit.
func (b *Backlog) StableEnds(ctx context.Context, topics ...string) (rebuild.Offsets, error) {
	partitions := b.topics.PartitionsOf(topics...)
	starts, ends, err := b.client.Bounds(ctx, partitions, true)
	maps.DeleteFunc(ends, func(p client.Partition, end int64) bool { return end <= starts[p] })
	return ends, err
}

// AwaitRead reports whether the app reads up to some offsets in time, apart from records that it can't read. It removes
// the offsets that the app has reached.
func (b *Backlog) AwaitRead(ctx context.Context, ends rebuild.Offsets, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for range pause.Every(ctx, drainInterval) {
		if committed, err := plantopic.ReadOffsets(ctx, b.client, b.app); err == nil {
			maps.DeleteFunc(ends, func(p client.Partition, end int64) bool {
				return committed[p].FirstUnread() >= end || committed[p].Checkpoint.Input.Postponed == checkpoint.UntilNextProgram
			})
		}
		if len(ends) == 0 {
			return true
		}
	}
	return false
}
