package topics

import (
	"context"
	"maps"
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
)

// purge tracks the deletion of records from internal topics. Records before due can be deleted. Deletion has already
// been requested for those before done.
type purge struct {
	mu        sync.Mutex
	due, done map[client.Partition]int64
}

// Processed implements worker.Topics.
func (m *Manager) Processed(p client.Partition, before int64) {
	if m.repartition[p.Topic] {
		m.Expired(p, before)
	}
}

// Expired implements worker.Topics.
func (m *Manager) Expired(p client.Partition, before int64) {
	m.purge.mu.Lock()
	defer m.purge.mu.Unlock()
	if before > m.purge.done[p] {
		m.purge.due[p] = before
	}
}

// Purge deletes processed records from repartition topics, and expired windows from changelogs.
func (m *Manager) Purge(ctx context.Context) {
	m.purge.mu.Lock()
	due := maps.Clone(m.purge.due)
	maps.Copy(m.purge.done, due)
	clear(m.purge.due)
	m.purge.mu.Unlock()
	if err := m.client.DeleteRecords(ctx, due); err != nil && ctx.Err() == nil {
		m.log.Debug().Err(err).Msg("deleting old records of internal topics failed; trying again later")
	}
}
