package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/broker"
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
		Long: `Decode files of a data directory: segments (.log) with batches and records, .index, .timeindex,
.txnindex, producer snapshots (.snapshot) and metadata checkpoints (.checkpoint). The name of the
directory decides how the records of __consumer_offsets, __transaction_state and __cluster_metadata are
decoded. The command verifies checksums, and prints the position of damage and fails. The broker may be
running.`,
		Example: "  leat log dump leat-data/greetings-0/00000000000000000000.log\n  leat log dump --json leat-data/__consumer_offsets-12/*.log",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, paths []string) error {
			out := bufio.NewWriterSize(c.OutOrStdout(), 64<<10)
			for _, path := range paths {
				if len(paths) > 1 && !options.JSON {
					fmt.Fprintf(out, "%s\n", path)
				}
				err := dumpFile(out, path, options)
				flushed := out.Flush()
				if err == nil {
					err = flushed
				}
				if err != nil {
					return err
				}
			}
			return nil
		},
	}
	c.Flags().BoolVar(&options.JSON, "json", false, "write JSON, one object per line")
	c.Flags().BoolVar(&options.HeadersOnly, "headers-only", false, "omit the records of batches")
	return c
}

func logRepair() *cobra.Command {
	var c connection
	var options broker.RepairOptions
	var yes bool
	cmd := &cobra.Command{
		Use:   "repair DIRECTORY",
		Short: "Keep the valid records of a damaged partition, or append truncated ones again",
		Long: `Replace a damaged partition with its valid records, before and after the damage, and print the missing
offsets. Records keep their offsets. The original moves to the directory "damaged" in the data directory.
Stop the broker first, and run the command as its user. If another replica is intact and in sync, use
"leat partition verify" instead.

Other replicas or a backup may have the missing records, even if they are damaged too or have fallen behind. Copy
their directories to this machine and name them with --from. If records are still missing and the partition has
other replicas, the command needs --accept-loss.

A directory below "truncated" has committed records that a replica had to remove, because its leader lacked them.
For such a directory, the command appends the records to their partition in the running cluster. They keep key,
value, headers and timestamp, and get new offsets. Records that the partition already has are left out, so
you can run it on every broker that has kept some, and again after an interruption.`,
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
				return broker.RepairLog(args[0], options, cmd.OutOrStdout())
			}
			truncated.describe(cmd.OutOrStdout())
			if options.DryRun {
				return nil
			}
			return c.run(cmd, func(ctx context.Context, s *session) error { return truncated.restore(ctx, s, yes) })
		},
	}
	c.addFlags(cmd)
	_ = cmd.PersistentFlags().MarkHidden("json") // the flag exists
	cmd.Flags().BoolVar(&options.DryRun, "dry-run", false, "only print what is damaged or truncated")
	cmd.Flags().StringArrayVar(&options.From, "from", nil, "take missing records from this copy of the partition's `directory`; can be repeated")
	cmd.Flags().BoolVar(&options.AcceptLoss, "accept-loss", false, "repair although other replicas may have the missing records")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask before truncated records are appended")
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
