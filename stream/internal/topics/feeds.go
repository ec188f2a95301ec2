package topics

import (
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
)

// assumeFeeds fills in counts for the sources' topics that don't exist yet, using the partition counts that
// createFeeds will give them.
func (m *Manager) assumeFeeds(counts map[string]int32) {
	for _, f := range m.plan.Feeds {
		if counts[f.Topic] == 0 {
			counts[f.Topic] = max(1, m.plan.SettingsOf(f.Topic, counts).Partitions)
		}
	}
}

// checkFeeds returns an error if a feed's existing topics don't fit the program.
func (m *Manager) checkFeeds(ctx context.Context) error {
	for _, f := range m.plan.Feeds {
		positions := plan.PositionTopic(m.app, f.Name)
		found, err := m.client.Topics(ctx, f.Topic, positions)
		switch {
		case err != nil:
			return err
		case found[f.Topic] == nil && found[positions] != nil:
			return fmt.Errorf("topic %q was deleted, but source %q would continue after the deleted records: "+
				"to read its input from the beginning, run `leat topic delete %s` and `leat app reset %s`", f.Topic, f.Name, positions, m.app)
		case found[f.Topic] == nil:
			continue
		}
		settings, err := m.client.TopicConfigs(ctx, f.Topic)
		if errors.Is(err, client.ErrUnknownTopic) { // another process has just created it
			continue
		} else if err != nil {
			return err
		}
		if policy := settings[f.Topic]["cleanup.policy"].Value; policy != feedPolicy(f) {
			return fmt.Errorf("source %q needs cleanup.policy=%s, but its topic %q has %s: "+
				"if the source has changed between a stream and a table, give it a new name and start once with --reset", f.Name, feedPolicy(f), f.Topic, policy)
		}
	}
	return nil
}

func feedPolicy(f plan.Feed) string {
	if f.Table {
		return "compact"
	}
	return "delete"
}

// createFeeds creates the feeds' missing topics. The cluster deletes nothing from them by age or size.
func (m *Manager) createFeeds(ctx context.Context) error {
	var records, positions []client.NewTopic
	for _, f := range m.plan.Feeds {
		records = append(records, client.NewTopic{
			Name: f.Topic, Partitions: m.Layout().Partitions[f.Topic], Replication: m.cfg.ReplicationFactor, Config: plantopic.Config(feedPolicy(f)),
		})
		positions = append(positions, client.NewTopic{
			Name: plan.PositionTopic(m.app, f.Name), Partitions: 1, Replication: m.cfg.ReplicationFactor, Config: plantopic.Config("compact"),
		})
	}
	if err := m.createInternal(ctx, records); err != nil { // create these first: a position topic alone would look as if its records had been deleted
		return err
	}
	return m.createInternal(ctx, positions)
}

// withFeeds returns a copy of s that includes the time up to which each source has committed its input. The before
// parameter holds those times from before s was read. A source may have failed since, so withFeeds uses the lower of
// the earlier and the current time.
func (m *Manager) withFeeds(s *progress.Snapshot, before map[string]int64) *progress.Snapshot {
	fed := *s
	fed.Fed = m.Fed()
	for topic, until := range before {
		fed.Fed[topic] = min(fed.Fed[topic], until)
	}
	return &fed
}
