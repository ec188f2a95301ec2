package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/pause"
)

// reopenBackoff gives the pauses between attempts to open a log. Retrying helps if the disk was full or
// unreachable.
var reopenBackoff = pause.Backoff{First: time.Second, Longest: 30 * time.Second}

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
		m.reopenDelay = reopenBackoff.First
		m.after(m.reopenDelay, m.reopen)
	}
}

// reopen retries the logs that failed to open. It returns the delay until the next attempt, or -1 if none is needed.
// Once its log opens, a replica starts up just as it would after a broker restart.
func (m *Manager) reopen() time.Duration {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	for _, k := range slices.Clone(m.unopened) {
		t, known := m.image.TopicByID(k.topic)
		if !known || m.closed {
			continue
		}
		cfg, _ := m.config(t)
		// By now the broker is unfenced and may be the leader. So if the log may have lost records, keep it offline until the
		// controller has been told.
		if log, err := m.openLog(t, k.partition, cfg); err == nil && !m.reports.noteDoubt(k, log) {
			m.replace(t, k)
		}
	}
	if len(m.unopened) == 0 || m.closed {
		m.reopenDelay = 0
		return -1
	}
	m.reopenDelay = reopenBackoff.Next(m.reopenDelay)
	return m.reopenDelay
}

// replace swaps out the offline placeholder for a replica whose log has now been opened.
func (m *Manager) replace(t *metadata.Topic, k key) {
	old, _ := m.Replica(k.topic, k.partition)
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
