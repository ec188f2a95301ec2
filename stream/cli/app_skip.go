package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

func appSkip(c *command.Connection) *cobra.Command {
	return &cobra.Command{
		Use:   "skip APP TOPIC PARTITION FROM-TO",
		Short: "Let an app skip an unreadable batch or a misplaced record",
		Long: `Let an app skip a batch that it cannot read, or a record that is in the wrong partition for its key. For a
batch, run "leat partition verify TOPIC PARTITION" first, because another replica may still have the records.

Copy the arguments from the app's error message. FROM and TO are the first and last offsets. The app skips
only the unreadable batches and misplaced records within that range. It resumes within seconds, and logs and
counts what it skips. The permission to skip lasts until the app is reset.

If the topic is a changelog or a global table, the updates in the batch will be missing from the app's state.`,
		Example: "  leat app skip orders payments 3 1200-1263",
		Args:    cobra.ExactArgs(4),
		RunE: func(cmd *cobra.Command, args []string) error {
			partition, err := strconv.ParseUint(args[2], 10, 31)
			if err != nil {
				return fmt.Errorf("invalid partition %q: use its number", args[2])
			}
			from, to, _ := strings.Cut(args[3], "-")
			first, badFirst := strconv.ParseInt(from, 10, 64)
			last, badLast := strconv.ParseInt(to, 10, 64)
			if badFirst != nil || badLast != nil || first > last {
				return fmt.Errorf("invalid offsets %q: name the first and the last one, as in 1200-1263", args[3])
			}
			skip := plantopic.Skip{Topic: args[1], Partition: int32(partition), First: first, Last: last}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
				if err := plantopic.WriteSkip(ctx, s.Client, args[0], skip, time.Now()); err != nil {
					return err
				}
				_, err := fmt.Fprintf(s.Out, "App %s will skip unreadable batches and misplaced records at offsets %d to %d of %s-%d.\n", args[0], first, last, skip.Topic, partition)
				return err
			})
		},
	}
}
