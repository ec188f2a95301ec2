package replica

import (
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// OpenForRestore opens or creates a partition's log with its topic's settings, so that a restore can fill it. Call it
// before Start.
func (m *Manager) OpenForRestore(image *metadata.Image, t *metadata.Topic, partition int32) (*storage.Log, error) {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	m.defaults = image.TopicConfigDefaults(m.cfg.NodeID, m.cfg.TopicDefaults)
	cfg, _ := m.config(t)
	return m.cfg.Directory.Log(storage.LogID{Topic: t.Name, Partition: partition, TopicID: t.ID}, cfg)
}
