package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/terminal"
	"github.com/leatlog/leat/stream/admin"
)

func appSave(c *connection) *cobra.Command {
	var (
		options    admin.SaveOptions
		acceptLost bool
	)
	cmd := &cobra.Command{
		Use:   "save APP DIR",
		Short: "Write a savepoint of a stopped app to a directory",
		Long: `Write a savepoint of a stopped app to a new directory: its state, its timers, the records that wait in it,
its positions, its unread input, and the events and keys of its entities and vaults. "leat app restore" starts
the app from there, on this cluster or on another one.

For a move to another cluster, use --retire, so that the app does not start on this one again.

If a save was interrupted, run the command again.`,
		Example: "  leat app save orders before-deploy\n  leat app save orders moving --retire --whole-topics",
		Args:    cobra.ExactArgs(2),
		RunE: c.connected(func(ctx context.Context, s *session, args []string) error {
			cfg := s.app(args[0])
			cfg.AcceptLostRecords = acceptLost
			report, err := admin.Save(ctx, cfg, args[1], options)
			if err != nil && ctx.Err() != nil { // other commands end without an error then
				return errors.New("the save was interrupted: run it again")
			} else if err != nil {
				return err
			}
			result := fmt.Sprintf("saved %s to %s", strings.Join(report.Apps, ", "), args[1])
			if options.DryRun {
				result = "nothing was written"
			} else if options.Retire {
				result += "; it does not start on this cluster any more"
			}
			return s.print(report, func(w io.Writer) {
				printSavedTopics(w, report.Topics)
				printWarnings(w, report.Warnings)
				fmt.Fprintln(w, result)
			})
		}),
	}
	f := cmd.Flags()
	f.BoolVar(&options.Retire, "retire", false, "keep the app from starting on this cluster again, because it moves")
	f.BoolVar(&options.WholeTopics, "whole-topics", false, "also save the input that the app has read, and its outputs")
	f.BoolVar(&options.WholeCluster, "whole-cluster", false, "also save all other apps and topics")
	f.StringSliceVar(&options.Apps, "with-app", nil, "also save this `APP`, such as a downstream app")
	f.StringSliceVar(&options.Topics, "topic", nil, "also save all records of this `TOPIC`")
	f.BoolVar(&acceptLost, "accept-lost-records", false, "save the app although the cluster has lost records that it needs")
	f.BoolVar(&options.DryRun, "dry-run", false, "only show which topics would be saved")
	return cmd
}

func printSavedTopics(w io.Writer, topics []admin.SavedTopic) {
	row(w, "TOPIC", "KIND", "RECORDS", "BYTES")
	for _, t := range topics {
		row(w, t.Topic, t.Kind, t.Records, t.Bytes)
	}
	fmt.Fprintln(w)
}

func appRestore(c *connection) *cobra.Command {
	var dryRun, yes, acceptLost bool
	cmd := &cobra.Command{
		Use:   "restore DIR",
		Short: "Make a stopped app continue from a savepoint",
		Long: `Make a stopped app continue from the savepoint in a directory.

On the cluster of the savepoint, the app returns to its state at that time and processes its input since then
again. The command names the outputs that get results twice, and asks before it changes anything. Entities and
vaults are not rewound.

On another cluster, the command creates the topics of the app and writes the saved records. In an input that a
mirror has copied, it looks for the position of the app, and refuses unless the records are the same.

If a restore was interrupted, run the command again. The app does not start before the restore is complete.`,
		Example: "  leat app restore before-deploy --dry-run\n  leat app restore moving --bootstrap kafka:9092",
		Args:    cobra.ExactArgs(1),
		RunE: c.connected(func(ctx context.Context, s *session, args []string) (err error) {
			cfg := s.app("")
			asked := 0
			cfg.AcceptLostRecords = acceptLost
			var report *admin.RestoreReport
			if dryRun || !yes {
				report, err = admin.Restore(ctx, cfg, args[0], admin.RestoreOptions{DryRun: true})
			}
			out := s.cmd.ErrOrStderr()
			if err == nil && !dryRun && !yes && len(report.Warnings) > 0 {
				printWarnings(out, report.Warnings)
				asked = len(report.Warnings)
				if !terminal.Confirm(ctx, s.cmd.InOrStdin(), out, "Restore the app?") {
					return fmt.Errorf("nothing was changed, because %s: use --yes to restore the app anyway", report.Warnings[0])
				}
			}
			if err == nil && !dryRun {
				report, err = admin.Restore(ctx, cfg, args[0], admin.RestoreOptions{})
			}
			if err != nil && ctx.Err() != nil { // other commands end without an error then
				return errors.New("the restore was interrupted: run it again")
			} else if err != nil {
				return err
			}
			return s.print(report, func(w io.Writer) { printRestore(w, report, dryRun, asked) })
		}),
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only check the savepoint, and show what would change")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask, even if results are written again")
	cmd.Flags().BoolVar(&acceptLost, "accept-lost-records", false, "restore the app although its input has lost records since the save")
	return cmd
}

// printRestore prints a report, without the first warnings, which the user has confirmed.
func printRestore(w io.Writer, report *admin.RestoreReport, dryRun bool, confirmed int) {
	if report.Repeated {
		fmt.Fprintln(w, "nothing was changed: this savepoint has been restored here before")
		return
	}
	printSavedTopics(w, report.Written)
	for _, name := range report.Mirrored {
		fmt.Fprintf(w, "note: topic %s has the records of the savepoint, and the app continues at the verified position\n", name)
	}
	printWarnings(w, report.Warnings[min(confirmed, len(report.Warnings)):])
	if dryRun {
		fmt.Fprintln(w, "nothing was changed")
	} else {
		fmt.Fprintf(w, "restored %s as of %s\n", strings.Join(report.Apps, ", "), report.Saved.Format("2006-01-02T15:04:05Z"))
	}
}
