package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/command"
)

// parseID parses a broker or node ID.
func parseID(text string) (int32, error) {
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil || id < 0 {
		return 0, fmt.Errorf("invalid broker %.40q: use the broker's id, a number", text)
	}
	return int32(id), nil
}

// onNode returns a cobra.Command.RunE that connects, and calls do with the broker or node ID in the first argument.
func onNode(c *command.Connection, do func(ctx context.Context, s *command.Session, id int32) error) func(*cobra.Command, []string) error {
	return c.Connected(func(ctx context.Context, s *command.Session, args []string) error {
		id, err := parseID(args[0])
		if err != nil {
			return err
		}
		return do(ctx, s, id)
	})
}

// lookUpTopic returns the state of one topic.
func lookUpTopic(ctx context.Context, s *command.Session, name string) (*client.Topic, error) {
	topics, err := s.Topics(ctx, name)
	if err == nil && topics[name] == nil {
		err = fmt.Errorf("topic %q: %w", name, client.ErrUnknownTopic)
	}
	return topics[name], err
}

// resolvePartitions resolves an argument of the form TOPIC (all partitions) or TOPIC:0,2 (only the listed ones).
func resolvePartitions(ctx context.Context, s *command.Session, value string) ([]client.Partition, error) {
	name, list, some := strings.Cut(value, ":")
	t, err := lookUpTopic(ctx, s, name)
	if err != nil {
		return nil, err
	}
	if !some {
		return t.All(), nil
	}
	var out []client.Partition
	for field := range strings.SplitSeq(list, ",") {
		i, err := strconv.Atoi(field)
		if err != nil || i < 0 || i >= len(t.Partitions) {
			return nil, fmt.Errorf("invalid partition %q: topic %q has partitions 0 to %d", field, name, len(t.Partitions)-1)
		}
		out = append(out, client.Partition{Topic: name, Partition: int32(i)})
	}
	return out, nil
}
