package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/entity/entityinfo"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/rescue"
)

// prepareTopics creates any missing topics that the topology reads, writes or declares. If create is false, it
// instead returns an error that lists the commands to create them. It never recreates a lost events topic.
func (r *Running) prepareTopics(ctx context.Context, create bool) error {
	program := rescue.Program{App: r.Config.AppID, Plan: r.plan, Client: r.client, StateDir: r.Config.StateDir}
	if err := rescue.CheckStart(ctx, program); err != nil {
		return err
	}
	createdByApp := func(topic string) bool { return r.plan.FeedOf(topic) != nil }
	names := slices.DeleteFunc(r.plan.ExternalTopics(), createdByApp)
	if len(names) == 0 {
		return nil
	}
	lookUp := r.client.Topics
	if !create {
		lookUp = r.client.NeededTopics
	}
	existing, err := lookUp(ctx, names...)
	if err != nil {
		return fmt.Errorf("look for topics: %w", err)
	}
	partitions := make(map[string]int32)
	for name, topic := range existing {
		partitions[name] = int32(len(topic.Partitions))
	}
	for _, e := range r.plan.Entities { // an import may already have created the events topic
		events := e.Name + entityinfo.EventsSuffix
		found, err := r.client.Topics(ctx, events)
		if err != nil {
			return fmt.Errorf("look for topics: %w", err)
		}
		if found[events] != nil {
			partitions[events] = int32(len(found[events].Partitions))
		}
	}
	var commands, created []string
	for _, name := range names {
		if existing[name] != nil {
			r.logOtherSettings(ctx, name, partitions[name])
			continue
		}
		settings := r.plan.SettingsOf(name, partitions)
		command := settings.CreateCommand(name, r.Config.Bootstrap...)
		if !create {
			commands = append(commands, command)
			continue
		}
		topic := client.NewTopic{Name: name, Partitions: cmp.Or(settings.Partitions, -1), Replication: -1, Config: settings.Config()}
		err := r.client.CreateTopics(ctx, topic)
		if segment := topic.Config["segment.ms"]; segment != "" && errors.Is(err, client.ErrInvalidConfig) {
			r.log.Warn().Err(err).Str("topic", name).Msg("the cluster does not allow short segments, so records stay longer than their retention time")
			delete(topic.Config, "segment.ms")
			err = r.client.CreateTopics(ctx, topic)
		}
		switch {
		case errors.Is(err, client.ErrTopicExists): // another process created it first
			if _, err := r.client.NeededTopics(ctx, name); err != nil {
				return fmt.Errorf("look for topic %q: %w", name, err)
			}
		case err != nil:
			return fmt.Errorf("create topic %q: %w: create it with: %s", name, err, command)
		default:
			created = append(created, name)
		}
	}
	if len(commands) > 0 {
		return fmt.Errorf("topics are missing: create them with:\n  %s", strings.Join(commands, "\n  "))
	}
	r.client.ExpectTopics()
	if len(created) > 0 {
		r.log.Info().Strs("topics", created).Msg("created topics")
	}
	return nil
}

// logOtherSettings logs how an existing topic differs from its declaration. Declarations only apply when a topic is
// created, which may surprise someone who has just edited one. The message isn't a warning, because an administrator
// may have changed the settings on purpose.
func (r *Running) logOtherSettings(ctx context.Context, topic string, partitions int32) {
	declared := r.plan.Declared[topic]
	var differences []string
	if declared.Partitions > 0 && declared.Partitions != partitions {
		differences = append(differences, fmt.Sprintf("%d partitions instead of %d", partitions, declared.Partitions))
	}
	declared.AppendTime = false // don't report this setting, because the app corrects it
	if want := declared.Config(); len(want) > 0 {
		found, _ := r.client.TopicConfigs(ctx, topic) // best effort, since the program may lack permission
		for _, name := range slices.Sorted(maps.Keys(want)) {
			if has, known := found[topic][name]; known && has.Value != want[name] {
				differences = append(differences, fmt.Sprintf("%s=%s instead of %s", name, has.Value, want[name]))
			}
		}
	}
	if len(differences) > 0 {
		r.log.Info().Str("topic", topic).Str("has", strings.Join(differences, ", ")).
			Msg("the topic already exists and keeps its own settings; leat topic alter can change all but its partitions")
	}
}
