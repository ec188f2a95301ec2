package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
)

// prepareTopics creates the topics that the topology reads, writes or declares and that do not exist. If create is false, it
// returns an error with the commands that create them.
func (r *Running) prepareTopics(ctx context.Context, create bool) error {
	names := r.plan.ExternalTopics()
	existing, err := r.client.Topics(ctx, names...)
	if err != nil {
		return fmt.Errorf("look for topics: %w", err)
	}
	partitions := make(map[string]int32)
	for name, topic := range existing {
		partitions[name] = int32(len(topic.Partitions))
	}
	var commands, created []string
	for _, name := range names {
		if existing[name] != nil {
			continue
		}
		settings := r.plan.SettingsOf(name, partitions)
		command := settings.CreateCommand(name, r.Config.Bootstrap...)
		if !create {
			commands = append(commands, command)
			continue
		}
		topic := client.NewTopic{Name: name, Partitions: cmp.Or(settings.Partitions, -1), Replication: -1, Config: settings.Config()}
		switch err := r.client.CreateTopics(ctx, topic); {
		case errors.Is(err, client.ErrTopicExists): // another process of the program was faster
		case err != nil:
			return fmt.Errorf("create topic %q: %w: create it with: %s", name, err, command)
		default:
			created = append(created, name)
		}
	}
	if len(commands) > 0 {
		return fmt.Errorf("topics are missing: create them with:\n  %s", strings.Join(commands, "\n  "))
	}
	if len(created) > 0 {
		r.log.Info().Strs("topics", created).Msg("created topics")
	}
	return nil
}
