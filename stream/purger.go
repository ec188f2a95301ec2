package stream

import (
	"context"
	"maps"
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/process/wiring"
)

// purger deletes the records that a running app no longer needs from its repartition topics and changelogs. It is safe
// for concurrent use.
type purger struct {
	base wiring.Base

	mu sync.Mutex
	// Records before due can be deleted. Deletion has already been requested for those before done.
	due, done map[client.Partition]int64
}

func newPurger(base wiring.Base) *purger {
	return &purger{base: base, due: make(map[client.Partition]int64), done: make(map[client.Partition]int64)}
}

// Processed notes that a task has committed its input up to an offset.
func (pg *purger) Processed(p client.Partition, before int64) {
	if pg.base.Topics.Internal(p.Topic) {
		pg.Expired(p, before)
	}
}

// Expired notes that a changelog's records before an offset have expired.
func (pg *purger) Expired(p client.Partition, before int64) {
	pg.mu.Lock()
	defer pg.mu.Unlock()
	if before > pg.done[p] {
		pg.due[p] = before
	}
}

// purge deletes processed records from repartition topics, and expired windows from changelogs.
func (pg *purger) purge(ctx context.Context) {
	pg.mu.Lock()
	due := maps.Clone(pg.due)
	maps.Copy(pg.done, due)
	clear(pg.due)
	pg.mu.Unlock()
	if err := pg.base.Client.DeleteRecords(ctx, due); err != nil && ctx.Err() == nil {
		pg.base.Monitor.Log.Debug().Err(err).Msg("deleting old records of internal topics failed; trying again later")
	}
}
