// Package declared creates the topics that a topology reads, writes or declares, with their declared settings. Package
// topics creates the app's internal topics.
package declared

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Names returns the topics that a plan reads, writes or declares, except for those that the app creates for its sources.
func Names(p *plan.Physical) []string {
	return slices.DeleteFunc(manifest.ExternalTopics(p), func(topic string) bool { return p.FeedOf(topic) != nil })
}

// Topics finds and creates a plan's topics. Call rescue.CheckStart first, so that a lost events topic isn't replaced by an
// empty one.
type Topics struct {
	Plan   *plan.Physical
	Client *client.Client
	Log    zerolog.Logger
	// Bootstrap appears in the commands that create topics.
	Bootstrap []string
	// ReplicationFactor applies to the topics of the plan's entities. Other topics get the cluster's default.
	ReplicationFactor int16
}

// Missing is a topic that doesn't exist yet.
type Missing struct {
	Name string
	// Command is the leat command that creates the topic.
	Command  string
	settings plan.TopicSettings
}

// Find returns the partition counts of the named topics that exist, and lists the others.
func (t Topics) Find(ctx context.Context, names []string) (partitions map[string]int32, missing []Missing, err error) {
	if len(names) == 0 {
		return nil, nil, nil
	}
	existing, err := t.Client.NeededTopics(ctx, names...)
	if err != nil {
		return nil, nil, fmt.Errorf("look for topics: %w", err)
	}
	partitions = partitionsOf(existing)
	absent := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return existing[name] != nil })
	if len(absent) == 0 {
		return partitions, nil, nil
	}
	related, err := t.relatedPartitions(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("look for topics: %w", err)
	}
	maps.Copy(related, partitions)
	for _, name := range absent {
		settings := t.Plan.SettingsOf(name, related)
		command := settings.CreateCommand(name, t.Bootstrap...)
		if replicas := t.replicasOf(name); replicas > 0 {
			command += fmt.Sprintf(" --replication-factor %d", replicas)
		}
		missing = append(missing, Missing{Name: name, Command: command, settings: settings})
	}
	return partitions, missing, nil
}

// relatedPartitions returns the partition counts that a new topic may have to match: those of the plan's other topics, and
// those of events topics, which an import may have created before the first start.
func (t Topics) relatedPartitions(ctx context.Context) (map[string]int32, error) {
	names := slices.AppendSeq(Names(t.Plan), maps.Keys(t.Plan.OwnEvents()))
	slices.Sort(names)
	found, err := t.Client.Topics(ctx, slices.Compact(names)...)
	return partitionsOf(found), err
}

func partitionsOf(topics map[string]*client.Topic) map[string]int32 {
	counts := make(map[string]int32)
	for name, topic := range topics {
		counts[name] = int32(len(topic.Partitions))
	}
	return counts
}

// Create creates the topics, unless another process does so first.
func (t Topics) Create(ctx context.Context, missing []Missing) error {
	var created []string
	for _, m := range missing {
		topic := client.NewTopic{Name: m.Name, Partitions: cmp.Or(m.settings.Partitions, -1), Replication: t.replicasOf(m.Name), Config: m.settings.Config()}
		err := t.Client.CreateTopics(ctx, topic)
		if segment := topic.Config["segment.ms"]; segment != "" && errors.Is(err, client.ErrInvalidConfig) {
			t.Log.Warn().Err(err).Str("topic", m.Name).Msg("the cluster does not allow short segments, so records stay longer than their retention time")
			delete(topic.Config, "segment.ms")
			err = t.Client.CreateTopics(ctx, topic)
		}
		switch {
		case errors.Is(err, client.ErrTopicExists):
			if _, err := t.Client.NeededTopics(ctx, m.Name); err != nil {
				return fmt.Errorf("look for topic %q: %w", m.Name, err)
			}
		case err != nil:
			return fmt.Errorf("create topic %q: %w: create it with: %s", m.Name, err, m.Command)
		default:
			created = append(created, m.Name)
		}
	}
	if len(created) > 0 {
		t.Log.Info().Strs("topics", created).Msg("created topics")
	}
	return nil
}

// replicasOf returns a new topic's replication factor, or -1 for the cluster's default.
func (t Topics) replicasOf(topic string) int16 {
	if t.Plan.IsOwnEvents(topic) || slices.Contains(t.Plan.MessageTopics(), topic) {
		return cmp.Or(t.ReplicationFactor, -1)
	}
	return -1
}

// LogOtherSettings logs how an existing topic differs from its declaration. Declarations only apply when a topic is
// created, which may surprise someone who has just edited one. The message isn't a warning, because an administrator
// may have changed the settings on purpose.
func (t Topics) LogOtherSettings(ctx context.Context, topic string, partitions int32) {
	declared := t.Plan.Declared[topic]
	var differences []string
	if declared.Partitions > 0 && declared.Partitions != partitions {
		differences = append(differences, fmt.Sprintf("%d partitions instead of %d", partitions, declared.Partitions))
	}
	declared.AppendTime = false // don't report this setting, because the app corrects it
	if want := declared.Config(); len(want) > 0 {
		found, _ := t.Client.TopicConfigs(ctx, topic) // best effort, since the program may lack permission
		for _, name := range slices.Sorted(maps.Keys(want)) {
			if has, known := found[topic][name]; known && has.Value != want[name] {
				differences = append(differences, fmt.Sprintf("%s=%s instead of %s", name, has.Value, want[name]))
			}
		}
	}
	if len(differences) > 0 {
		t.Log.Info().Str("topic", topic).Str("has", strings.Join(differences, ", ")).
			Msg("the topic already exists and keeps its own settings; leat topic alter can change all but its partitions")
	}
}
