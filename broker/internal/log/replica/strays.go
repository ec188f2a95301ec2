package replica

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// straysNamed is the maximum number of orphaned logs to name in a warning.
const straysNamed = 10

// settleStrays deletes the logs of partitions that were deleted or moved while this broker was
// down. It keeps logs that the metadata does not explain: if the metadata was lost, they are the
// only copy.
func (m *Manager) settleStrays(image *metadata.Image) error {
	logs, err := m.cfg.Directory.List()
	if err != nil {
		return err
	}
	removed := 0
	var strays []storage.LogID
	for _, id := range logs {
		switch m.claim(image, id) {
		case claimed:
		case unknown:
			strays = append(strays, id)
		case deleted:
			if err := m.cfg.Directory.Delete(id.Topic, id.Partition); err != nil {
				return err
			}
			removed++
		}
	}
	m.deleted = nil
	if removed > 0 {
		m.logger.Info().Int("logs", removed).Msg("deleted the logs of partitions that were deleted or moved while this broker was down")
	}
	if len(strays) > 0 {
		var names []string
		for _, id := range strays[:min(len(strays), straysNamed)] {
			names = append(names, fmt.Sprintf("%s-%d (topic id %s)", id.Topic, id.Partition, metadata.UUID(id.TopicID)))
		}
		m.logger.Warn().Int("logs", len(strays)).Strs("first", names).Str("directory", m.cfg.Directory.Root()).
			Msg("found logs without a topic. They may be the only copy of their records. To free the space, move their directories to another disk")
	}
	return nil
}

// SetAsideUnassigned sets aside every log that the image doesn't assign to this broker, so that nothing will delete
// it. Call it before Start if the logs may have records that the metadata knows nothing of.
func (m *Manager) SetAsideUnassigned(image *metadata.Image) error {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	logs, err := m.cfg.Directory.List()
	if err != nil {
		return err
	}
	for _, id := range logs {
		if m.claim(image, id) == claimed {
			continue
		}
		dir, err := m.cfg.Directory.SetAside(id.Topic, id.Partition)
		if err != nil {
			return err
		}
		m.logger.Error().Str("topic", id.Topic).Int32("partition", id.Partition).Str("kept_in", dir).
			Msg("this broker has no replica of the partition any more, but its log may have unique records, so it was set aside. " +
				"To append the records that the cluster lacks, run `leat log repair` with that directory")
	}
	return nil
}

// claim is what the metadata says about a log on disk.
type claim int8

const (
	unknown claim = iota // the metadata doesn't mention the log
	claimed              // it belongs to a replica of this broker
	deleted              // its replica was deleted or moved
)

func (m *Manager) claim(image *metadata.Image, id storage.LogID) claim {
	topic := metadata.UUID(id.TopicID)
	t, ok := image.Topic(id.Topic)
	switch {
	case id.Topic == metadata.ClusterTopic:
		return claimed
	case m.deleted[topic]:
		return deleted
	case !ok || t.ID != topic || int(id.Partition) >= len(t.Partitions):
		return unknown
	case !slices.Contains(t.Partitions[id.Partition].Replicas, m.cfg.NodeID):
		return deleted
	}
	return claimed
}
