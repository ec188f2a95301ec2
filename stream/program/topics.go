package program

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// prepareTopics creates the topics that the topology reads and writes and that do not exist. If create is false, it returns an
// error with the commands that create them.
func (r *Running) prepareTopics(ctx context.Context, create bool) error {
	names := r.plan.ExternalTopics()
	existing, err := r.client.Topics(ctx, names...)
	if err != nil {
		return fmt.Errorf("look for topics: %w", err)
	}
	var commands []string
	for _, name := range names {
		if _, ok := existing[name]; ok {
			continue
		}
		topic := newTopic(name, r.plan.Declared[name])
		if !create {
			commands = append(commands, createCommand(topic, r.Config.Bootstrap))
			continue
		}
		switch err := r.client.CreateTopics(ctx, topic); {
		case errors.Is(err, client.ErrTopicExists): // another process of the program was faster
		case err != nil:
			return fmt.Errorf("create topic %q: %w: create it with: %s", name, err, createCommand(topic, r.Config.Bootstrap))
		default:
			r.log.Info().Str("topic", name).Msg("created a topic")
		}
	}
	if len(commands) > 0 {
		return fmt.Errorf("topics are missing: create them with:\n  %s", strings.Join(commands, "\n  "))
	}
	return nil
}

// newTopic returns the request that creates a topic as it is declared.
func newTopic(name string, s plan.TopicSettings) client.NewTopic {
	t := client.NewTopic{Name: name, Partitions: s.Partitions, Replication: -1, Config: map[string]string{}}
	if t.Partitions == 0 {
		t.Partitions = -1
	}
	switch {
	case s.Compacted && s.Retention > 0 && s.Retention < math.MaxInt64:
		t.Config["cleanup.policy"] = "compact,delete"
	case s.Compacted:
		t.Config["cleanup.policy"] = "compact"
	}
	switch {
	case s.Retention == math.MaxInt64:
		t.Config["retention.ms"] = "-1"
	case s.Retention > 0:
		t.Config["retention.ms"] = strconv.FormatInt(s.Retention.Milliseconds(), 10)
	}
	return t
}

// createCommand returns the command that creates a topic.
func createCommand(t client.NewTopic, bootstrap []string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "leat topic create %s --bootstrap %s", t.Name, strings.Join(bootstrap, ","))
	if t.Partitions > 0 {
		fmt.Fprintf(&b, " --partitions %d", t.Partitions)
	}
	for _, name := range slices.Sorted(maps.Keys(t.Config)) {
		fmt.Fprintf(&b, " --config %s=%s", name, t.Config[name])
	}
	return b.String()
}
