package cli

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/broker/offline"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/dump"
)

func logCommand() *cobra.Command {
	c := &cobra.Command{Use: "log", Short: "Inspect and repair a broker's files"}
	c.AddCommand(logDump(), logRepair())
	return c
}

func logDump() *cobra.Command {
	var options dump.Options
	c := &cobra.Command{
		Use:   "dump FILE...",
		Short: "Decode segments, indexes and checkpoints",
		Long: `Decode files from a data directory: segments (.log), indexes (.index, .timeindex, .txnindex), producer
snapshots (.snapshot) and metadata checkpoints (.checkpoint). Records of __consumer_offsets,
__transaction_state and __cluster_metadata are decoded too, based on the name of the file's directory.

The command verifies checksums. If a file is damaged, it prints the position of the damage and fails.
It is safe to run while the broker is running.`,
		Example: "  leat log dump leat-data/greetings-0/00000000000000000000.log\n  leat log dump --json leat-data/__consumer_offsets-12/*.log",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, paths []string) error {
			out := bufio.NewWriterSize(c.OutOrStdout(), 64<<10)
			for _, path := range paths {
				if len(paths) > 1 && !options.JSON {
					fmt.Fprintf(out, "%s\n", path)
				}
				if err := cmp.Or(dumpFile(out, path, options), out.Flush()); err != nil {
					return err
				}
			}
			return nil
		},
	}
	c.Flags().BoolVar(&options.JSON, "json", false, "write JSON, one object per line")
	c.Flags().BoolVar(&options.HeadersOnly, "headers-only", false, "show only batch headers, without the records")
	return c
}

func logRepair() *cobra.Command {
	var c command.Connection
	var options offline.RepairOptions
	var yes bool
	cmd := &cobra.Command{
		Use:   "repair DIRECTORY",
		Short: "Salvage a damaged partition, or re-append truncated records",
		Long: `Rewrite a damaged partition, keeping the valid records on both sides of the damage, and print the offsets that
are missing. Records keep their offsets. The original files are moved to "damaged" in the data directory.
Stop the broker first, and run the command as the broker's user. If another replica is intact and in sync,
use "leat partition verify" instead.

Other replicas or backups may contain the missing records, even if those copies are damaged or out of date.
Copy their directories to this machine and pass them with --from. If records are still missing and the
partition has other replicas, you must add --accept-loss.

A directory under "truncated" holds committed records that a replica had to remove because its leader didn't
have them. Given such a directory, the command appends the records to their partition in the running cluster.
They keep their keys, values, headers and timestamps, but get new offsets. Records already in the partition are
skipped, so it is safe to run the command on every affected broker, or again after an interruption.`,
		Example: "  leat log repair --dry-run leat-data/orders-0\n  leat log repair leat-data/orders-0\n" +
			"  leat log repair --from /tmp/broker2/orders-0 leat-data/orders-0\n" +
			"  leat log repair leat-data/truncated/20260301T120000.000Z/orders-0",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			truncated, err := openTruncated(args[0])
			switch {
			case err != nil:
				return err
			case truncated == nil:
				return offline.RepairLog(args[0], options, cmd.OutOrStdout())
			}
			truncated.describe(cmd.OutOrStdout())
			if options.DryRun {
				return nil
			}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error { return truncated.restore(ctx, s, yes) })
		},
	}
	c.AddFlags(cmd)
	_ = cmd.PersistentFlags().MarkHidden("json") // can't fail: addFlags defines the flag
	cmd.Flags().BoolVar(&options.DryRun, "dry-run", false, "only print what is damaged or truncated")
	cmd.Flags().StringArrayVar(&options.From, "from", nil, "take missing records from this copy of the partition's `directory`; can be repeated")
	cmd.Flags().BoolVar(&options.AcceptLoss, "accept-loss", false, "repair even if other replicas may have the missing records")
	cmd.Flags().BoolVar(&yes, "yes", false, "append truncated records without asking for confirmation")
	return cmd
}

func dumpFile(w io.Writer, path string, options dump.Options) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.IsDir() {
		return fmt.Errorf("%s is a directory: name files in it, for example %s/*.log", path, path)
	}
	return dump.File(w, path, file, info.Size(), options)
}
