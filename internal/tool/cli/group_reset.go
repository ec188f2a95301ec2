package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

func groupResetOffsets(c *command.Connection, apps Apps) *cobra.Command {
	var (
		topics []string
		to     string
		dryRun bool
	)
	cmd := &cobra.Command{
		Use:   "reset-offsets GROUP",
		Short: "Change the committed offsets of an empty group",
		Long: `Change the committed offsets of a group that has no members. Its consumers will resume from the new offsets.
The group is created if it doesn't exist. Without --topic, the command changes every topic for which the
group has committed offsets.

--to accepts:
  start or end
  42                     an offset
  +10 or -10             a shift from the group's current offset
  2026-01-31T15:04:05Z   the first record at or after this time; 2026-01-31 also works
  1h30m                  the first record of the last 90 minutes

Offsets that are out of range are clamped to the start or end of the partition.`,
		Example: "  leat group reset-offsets billing --topic orders --to start\n  leat group reset-offsets billing --topic orders:0,2 --to 1h --dry-run",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			target, err := inspect.ParseTarget(to, time.Now())
			if err != nil {
				return err
			}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
				if err := apps.CheckResetOffsets(ctx, s, args[0]); err != nil {
					return err
				}
				moves, err := planOffsets(ctx, s, args[0], topics, target)
				if err == nil && !dryRun {
					err = inspect.Reset(ctx, s.Client, args[0], moves)
				}
				if err != nil {
					return err
				}
				return s.PrintTable(moves, []any{"TOPIC", "PARTITION", "FROM", "TO"}, func(m inspect.Move) []any {
					return []any{m.Topic, m.Partition, command.Known(m.From), m.To}
				})
			})
		},
	}
	cmd.Flags().StringArrayVar(&topics, "topic", nil, "change `TOPIC`, or TOPIC:0,2 for some of its partitions; may be repeated")
	cmd.Flags().StringVar(&to, "to", "", "new position: start, end, an offset, +N, -N, a time, or a duration before now")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would change")
	_ = cmd.MarkFlagRequired("to")
	return cmd
}

// planOffsets returns the offset changes that a reset would make, sorted by partition. topics holds the --topic
// values.
func planOffsets(ctx context.Context, s *command.Session, group string, topics []string, to inspect.Target) ([]inspect.Move, error) {
	committed, err := s.CommittedOffsets(ctx, group, nil)
	if err != nil {
		return nil, err
	}
	partitions := slices.Collect(maps.Keys(committed))
	if len(topics) > 0 {
		partitions = nil
	}
	for _, value := range topics {
		named, err := resolvePartitions(ctx, s, value)
		if err != nil {
			return nil, err
		}
		partitions = append(partitions, named...)
	}
	if len(partitions) == 0 {
		return nil, fmt.Errorf("group %q has no offsets: name the topics with --topic", group)
	}
	return inspect.PlanReset(ctx, s.Client, group, committed, partitions, to)
}
