package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/report"
)

func appSave(c *command.Connection) *cobra.Command {
	var options admin.SaveOptions
	var files []string
	cmd := &cobra.Command{
		Use:   "save APP DIR",
		Short: "Save an app to a savepoint directory",
		Long: `Write a savepoint of an app to a new directory. The savepoint contains the app's state, timers,
buffered records, input positions and unread input, as well as entity events and vault keys. Use
"leat app restore" to resume the app from the savepoint, on this cluster or another one.

The app may be running. It pauses briefly while its last changes are copied.

If you are moving the app to another cluster, stop it, and add --retire to prevent it from starting here again.

If one of the other apps of --with-app or --whole-cluster can't be saved, the savepoint is written without it, and the command fails.
With --retire, nothing is saved or retired in that case.

If a save is interrupted, run the command again.`,
		Example: "  leat app save orders before-deploy\n  leat app save orders moving --retire --whole-topics",
		Args:    cobra.ExactArgs(2),
		RunE: c.Connected(func(ctx context.Context, s *command.Session, args []string) error {
			ctx, exported, err := withExportedPlans(ctx, files)
			if err != nil {
				return err
			}
			for _, app := range exported {
				if app != args[0] && !slices.Contains(options.Apps, app) && !options.WholeCluster {
					return fmt.Errorf("--file has the plan of app %q, which isn't being saved: pass another file, or add --with-app", app)
				}
			}
			report, err := admin.Save(ctx, appConfig(s, args[0]), args[1], options)
			if err != nil {
				return err
			}
			result := fmt.Sprintf("saved %s to %s", strings.Join(report.Apps, ", "), args[1])
			if options.DryRun {
				result = "nothing was written"
			} else if options.Retire {
				result += "; it can no longer start on this cluster"
			}
			return s.Print(report, func(w io.Writer) {
				printSavedTopics(w, report.Topics)
				printWarnings(w, report.Warnings)
				fmt.Fprintln(w, result)
			})
		}),
	}
	f := cmd.Flags()
	f.BoolVar(&options.Retire, "retire", false, "prevent the app from starting on this cluster again; use this when moving it")
	f.BoolVar(&options.WholeTopics, "whole-topics", false, "also save the app's outputs and the input that it has already read")
	f.BoolVar(&options.WholeCluster, "whole-cluster", false, "also save all other apps and topics")
	f.StringSliceVar(&options.Apps, "with-app", nil, "also save this `APP`, such as a downstream app")
	f.StringSliceVar(&options.Topics, "topic", nil, "also save all records of this `TOPIC`")
	addAllowTopic(cmd)
	f.StringArrayVar(&files, "file", nil, exportedPlanUsage)
	f.Bool("accept-lost-records", false, "save the app even if the cluster has lost records that the app needs")
	f.BoolVar(&options.DryRun, "dry-run", false, "only show which topics would be saved")
	return cmd
}

const exportedPlanUsage = "let the command use the topics of the exported plan in `FILE`; repeat it for several apps"

// withExportedPlans names the topics of the plans in some files, and returns their apps.
func withExportedPlans(ctx context.Context, files []string) (_ context.Context, apps []string, err error) {
	for _, file := range files {
		program, err := readPlan(file, "")
		if err != nil {
			return nil, nil, err
		}
		ctx = scope.WithProgram(ctx, program)
		apps = append(apps, program.App)
	}
	return ctx, apps, nil
}

func printSavedTopics(w io.Writer, topics []report.SavedTopic) {
	command.Row(w, "TOPIC", "KIND", "RECORDS", "BYTES")
	for _, t := range topics {
		command.Row(w, t.Topic, t.Kind, t.Records, t.Bytes)
	}
	fmt.Fprintln(w)
}

func appRestore(c *command.Connection) *cobra.Command {
	var options admin.RestoreOptions
	var files []string
	var yes bool
	cmd := &cobra.Command{
		Use:   "restore DIR",
		Short: "Restore a stopped app from a savepoint",
		Long: `Restore a stopped app from the savepoint in DIR.

On the cluster where the savepoint was taken, the app rolls back to the saved state and reprocesses all input
since then. The command lists the outputs that will receive duplicate results, and asks for confirmation first.
A table's keyed output loses its outdated rows once the app has caught up. Entities and vaults are not rolled back.
If the savepoint has several apps, choose one with --app.

On any other cluster, the command creates the app's topics and writes the saved records to them. If an input
has already been mirrored to that cluster, the command locates the app's position in the copy. It refuses to
continue if the mirrored records don't match the savepoint.

Anybody may have edited a savepoint. So on a cluster with ACLs, an administrator must name its apps with --app. For a move,
pass the program's exported plan with --file instead, which names the app and its topics. A refusal lists any missing names.

If a restore is interrupted, run the command again. The app won't start until the restore is complete.`,
		Example: "  leat app restore before-deploy --app orders --dry-run\n  leat app restore moving --file plan.json --bootstrap kafka:9092",
		Args:    cobra.ExactArgs(1),
		RunE: c.Connected(func(ctx context.Context, s *command.Session, args []string) (err error) {
			cfg := appConfig(s, "")
			ctx, exported, err := withExportedPlans(ctx, files)
			if err != nil {
				return err
			}
			options.Apps = append(options.Apps, exported...)
			var confirmed []string
			if !options.DryRun && !yes {
				planned, err := admin.Restore(ctx, cfg, args[0], admin.RestoreOptions{Apps: options.Apps, DryRun: true})
				if err != nil {
					return err
				}
				confirmed = planned.Warnings
				if err := confirm(ctx, s, confirmed, "Restore the app?", "restore the app anyway"); err != nil {
					return err
				}
			}
			report, err := admin.Restore(ctx, cfg, args[0], options)
			if err != nil {
				return err
			}
			return s.Print(report, func(w io.Writer) { printRestore(w, report, options.DryRun, confirmed) })
		}),
	}
	cmd.Flags().StringSliceVar(&options.Apps, "app", nil, "`ID` of the app to roll back; for a move, list all of the savepoint's apps")
	addAllowTopic(cmd)
	cmd.Flags().StringArrayVar(&files, "file", nil, exportedPlanUsage)
	cmd.Flags().BoolVar(&options.DryRun, "dry-run", false, "only check the savepoint, and show what would change")
	cmd.Flags().BoolVar(&yes, "yes", false, "don't ask for confirmation, even if results will be written twice")
	cmd.Flags().StringSlice("accept-duplicates-in", nil, acceptDuplicatesUsage)
	cmd.Flags().Bool("accept-lost-records", false, "restore the app even if its input has lost records since the savepoint was taken")
	return cmd
}

func printRestore(w io.Writer, restored *report.Restore, dryRun bool, confirmed []string) {
	if restored.Repeated {
		fmt.Fprintln(w, "nothing was changed: this savepoint has been restored here before")
		return
	}
	printSavedTopics(w, restored.Written)
	if len(restored.Deleted) > 0 {
		fmt.Fprintf(w, "note: the restore discards the present contents of %s\n", strings.Join(restored.Deleted, ", "))
	}
	for _, name := range restored.Mirrored {
		fmt.Fprintf(w, "note: topic %s already contains the savepoint's records, and the app will resume at the verified position\n", name)
	}
	printWarnings(w, restored.Warnings, confirmed...)
	if dryRun {
		fmt.Fprintln(w, "nothing was changed")
	} else {
		fmt.Fprintf(w, "restored %s as of %s\n", strings.Join(restored.Apps, ", "), restored.Saved.Format("2006-01-02T15:04:05Z"))
	}
}
