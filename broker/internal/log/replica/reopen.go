package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// These limit the pause between attempts to open a log, which doubles each time. The disk may have
// been full or unreachable.
const (
	reopenFirst = time.Second
	reopenMost  = 30 * time.Second
)

// openLog opens or creates the log of a partition.
func (m *Manager) openLog(t *metadata.Topic, partition int32, cfg storage.Config) (*storage.Log, error) {
	id := storage.LogID{Topic: t.Name, Partition: partition, TopicID: t.ID}
	log, err := m.cfg.Directory.Log(id, cfg)
	if errors.Is(err, storage.ErrStaleLog) {
		m.logger.Warn().Err(err).Msg("removing the log of a deleted topic with the same name")
		if err = m.cfg.Directory.Delete(t.Name, partition); err == nil {
			log, err = m.cfg.Directory.Log(id, cfg)
		}
	}
	if err == nil {
		err = m.checkComplete(log, key{t.ID, partition}, len(t.Partitions[partition].Replicas))
	}
	return log, err
}

// openLater schedules another attempt to open a log.
func (m *Manager) openLater(k key) {
	m.unopened = append(m.unopened, k)
	if m.reopenDelay == 0 {
		m.reopenDelay = reopenFirst
		m.after(&m.reopening, reopenFirst, m.reopen)
	}
}

// reopen tries to open the logs that could not be opened. It returns the time until the next
// attempt, or -1. A replica whose log opens starts as after a restart of the broker.
func (m *Manager) reopen() time.Duration {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	for _, k := range slices.Clone(m.unopened) {
		t, known := m.image.TopicByID(k.topic)
		if !known || m.closed {
			continue
		}
		cfg, _ := m.config(t)
		// The broker is not fenced any more, and may be the leader. So a doubtful log waits for the next attempt,
		// until the controller knows of it.
		if log, err := m.openLog(t, k.partition, cfg); err == nil && !m.reports.noteDoubt(k, log) {
			m.replace(t, k)
		}
	}
	if len(m.unopened) == 0 || m.closed {
		m.reopenDelay = 0
		return -1
	}
	m.reopenDelay = min(2*m.reopenDelay, reopenMost)
	return m.reopenDelay
}

// replace replaces a replica without a log by one with a log, which is open.
func (m *Manager) replace(t *metadata.Topic, k key) {
	m.mu.RLock()
	old := m.replicas[k]
	m.mu.RUnlock()
	m.unopened = slices.DeleteFunc(m.unopened, func(other key) bool { return other == k })
	if old == nil {
		return
	}
	m.logger.Info().Str("topic", t.Name).Int32("partition", k.partition).AnErr("failure", old.Failure()).Msg("opened the log after an earlier failure")
	m.unfollow(old, -1)
	old.end(kerr.NotLeaderForPartition)
	m.mu.Lock()
	delete(m.replicas, k)
	m.mu.Unlock()
	m.become(t, old.metadata())
}

func (r *Replica) metadata() *metadata.Partition {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.meta
}
