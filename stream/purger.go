package stream

import (
	"context"
	"maps"
	"sync"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/topics"
)

// purger deletes the records that a running app no longer needs from its repartition topics and changelogs. It is safe
// for concurrent use.
type purger struct {
	client *client.Client
	topics *topics.Set
	log    zerolog.Logger

	mu sync.Mutex
	// Records before due can be deleted. Deletion has already been requested for those before done.
	due, done map[client.Partition]int64
}

func newPurger(c *client.Client, set *topics.Set, log zerolog.Logger) *purger {
	return &purger{client: c, topics: set, log: log, due: make(map[client.Partition]int64), done: make(map[client.Partition]int64)}
}

// processed notes that a task has committed its input up to an offset.
func (pg *purger) processed(p client.Partition, before int64) {
	if pg.topics.Internal(p.Topic) {
		pg.expired(p, before)
	}
}

// expired notes that a changelog's records before an offset have expired.
func (pg *purger) expired(p client.Partition, before int64) {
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
	if err := pg.client.DeleteRecords(ctx, due); err != nil && ctx.Err() == nil {
		pg.log.Debug().Err(err).Msg("deleting old records of internal topics failed; trying again later")
	}
}
