package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/terminal"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
)

// app returns the configuration for operations on an app that this process does not run.
func (c *connection) app(id string) stream.Config {
	return stream.Config{AppID: id, Bootstrap: c.cluster.Bootstrap, TLS: c.cluster.TLS, SASL: c.cluster.SASL, StartTimeout: c.timeout}
}

func appReset(c *connection) *cobra.Command {
	var (
		to                      string
		dryRun, yes, acceptLost bool
	)
	cmd := &cobra.Command{
		Use:   "reset APP",
		Short: "Restart a stopped app with empty state",
		Long: `Restart a stopped app with empty state. The app reads its inputs again from --to, and its state
is deleted in all of its processes. Records that it has written to its output topics stay there, so
output can appear twice. The command names these outputs and asks before it changes anything.

--to is start, an offset, a time (2026-01-31T15:04:05Z, or a date) or a time ago (1h30m). A time stands
for the first record at or after it, or the end if there is none.

An input that feeds state, such as a table or a count, is read from its start whatever --to says, so that
the state is complete again.

If an input has lost its oldest records, the app will leave out the windows that may be incomplete. If other
results depend on records that retention or compaction has removed, the reset is refused.

If a reset was interrupted, run the command again. The app does not start before the reset is complete.`,
		Example: "  leat app reset orders --dry-run\n  leat app reset orders --to 2026-01-31",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			options, err := resetOptions(to, time.Now())
			if err != nil {
				return err
			}
			options.DryRun = dryRun
			return c.run(cmd, func(ctx context.Context, s *session) error {
				cfg := s.app(args[0])
				cfg.AcceptLostRecords = acceptLost
				return s.resetApp(ctx, cfg, options, yes)
			})
		},
	}
	cmd.Flags().StringVar(&to, "to", "start", "where to read the inputs from: start, offset, time, or time ago")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would change")
	cmd.Flags().BoolVar(&acceptLost, "accept-lost-records", false, "reset the app although its state can't be recomputed exactly")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask, even if results are written again")
	return cmd
}

// resetApp resets an app. If that has consequences, it shows them and asks first.
func (s *session) resetApp(ctx context.Context, cfg stream.Config, options admin.ResetOptions, yes bool) error {
	asked := false
	if !options.DryRun && !yes {
		dry := options
		dry.DryRun = true
		report, err := admin.Reset(ctx, cfg, dry)
		if err != nil {
			return err
		}
		out := s.cmd.ErrOrStderr()
		if len(report.Warnings()) > 0 {
			printResetNotes(out, report)
			if !terminal.Confirm(ctx, s.cmd.InOrStdin(), out, "Reset the app?") {
				return fmt.Errorf("nothing was changed, because %s: use --yes to reset the app anyway", report.Warnings()[0])
			}
			asked = true
		}
	}
	report, err := admin.Reset(ctx, cfg, options)
	if err != nil && ctx.Err() != nil { // other commands end without an error then, but half a reset keeps the app from starting
		return errors.New("the reset was interrupted: run it again")
	} else if err != nil {
		return err
	}
	return s.print(report, func(w io.Writer) { printReset(w, report, options.DryRun, !asked) })
}

// printResetNotes prints why inputs are read from their start, and the warnings of a reset.
func printResetNotes(w io.Writer, report *admin.ResetReport) {
	for _, in := range report.Inputs {
		if in.Partition == 0 && len(in.Feeds) > 0 {
			fmt.Fprintf(w, "note: topic %s feeds the state of %s, so --to doesn't apply to it\n", in.Topic, strings.Join(in.Feeds, ", "))
		}
	}
	printWarnings(w, report.Warnings())
}

// resetOptions reads the value of --to.
func resetOptions(to string, now time.Time) (options admin.ResetOptions, err error) {
	t, err := inspect.ParseTarget(to, now)
	switch {
	case err == nil && t.Kind == inspect.ToOffset:
		options.Offset = t.N
	case err == nil && t.Kind == inspect.ToTime && t.N >= 0:
		options.Time = time.UnixMilli(t.N)
	case to != "start":
		err = fmt.Errorf("invalid --to %q: use start, an offset, a time such as 2026-01-31T15:04:05Z, or a time ago such as 1h30m", to)
	}
	return options, err
}

func printReset(w io.Writer, report *admin.ResetReport, dryRun, withNotes bool) {
	row(w, "INPUT", "PARTITION", "FROM", "TO")
	for _, in := range report.Inputs {
		row(w, in.Topic, in.Partition, known(in.From), in.To)
	}
	deleted := "DELETED TOPIC"
	result := "app " + report.App + " is reset and starts with empty state"
	if dryRun {
		deleted, result = "TOPIC TO DELETE", "nothing was changed"
	}
	if len(report.Deleted) > 0 {
		fmt.Fprintf(w, "\n%s\n", deleted)
	}
	for _, name := range report.Deleted {
		row(w, name)
	}
	fmt.Fprintln(w)
	if withNotes {
		printResetNotes(w, report)
	}
	fmt.Fprintln(w, result)
}

// refuseApps returns an error if one of the groups belongs to a stream app. Without its offsets, the app
// would refuse to start.
func (s *session) refuseApps(ctx context.Context, groups []string) error {
	var refused []error
	for _, group := range groups {
		// Other errors are of groups that are not apps, or appear again when the group is deleted.
		if manifest, err := plantopic.ReadManifest(ctx, s.Client, group); manifest != nil || errors.Is(err, deploy.ErrManifest) {
			refused = append(refused, fmt.Errorf("group %q belongs to a stream app, which needs its offsets: to remove the app, "+
				"keep a copy with `leat app save`, and then run `leat app reset %s --accept-lost-records`", group, group))
		}
	}
	return errors.Join(refused...)
}

func appRedrive(c *connection) *cobra.Command {
	var (
		app     string
		options admin.RedriveOptions
		yes     bool
	)
	cmd := &cobra.Command{
		Use:   "redrive TOPIC",
		Short: "Process the dead letters of an app again",
		Long: `Process the dead letters of a topic again after the cause of their failure is fixed. Only the app
that wrote them processes them, beginning with the operator that failed, so that nothing counts twice.
Key, value, headers and timestamp are those of the first attempt. A record that fails again returns to the
dead-letter topic with the number of attempts in its header leat.redrives.

A letter is older than the records that the app has processed since. If it leads to a table, a compacted
topic or a sink that upserts, it can replace a newer value of its key. The command then warns and asks.

A letter can also come too late for an operator, for example if its window has closed. It then stays a dead
letter for that operator, until you discard it. --dry-run says how many do.

The command skips letters that were redriven before. The app may be running or start later.`,
		Example: "  leat app redrive orders-dead-letters --dry-run\n  leat app redrive orders-dead-letters",
		Args:    cobra.ExactArgs(1),
		RunE: c.connected(func(ctx context.Context, s *session, args []string) error {
			if !options.DryRun && !options.Discard && !yes {
				if err := s.confirmRedrive(ctx, app, args[0]); err != nil {
					return err
				}
			}
			report, err := admin.Redrive(ctx, s.app(app), args[0], options)
			if err != nil {
				return err
			}
			return s.print(report, func(w io.Writer) { printRedrive(w, report, options) })
		}),
	}
	cmd.Flags().StringVar(&app, "app", "", "`ID` of the app, if several apps write to the topic")
	cmd.Flags().BoolVar(&options.DryRun, "dry-run", false, "only count the letters")
	cmd.Flags().BoolVar(&options.Discard, "discard", false, "mark the letters as done without processing them")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask, even if letters can replace newer values")
	return cmd
}

// confirmRedrive asks before dead letters are redriven that can replace newer values.
func (s *session) confirmRedrive(ctx context.Context, app, topic string) error {
	report, err := admin.Redrive(ctx, s.app(app), topic, admin.RedriveOptions{DryRun: true})
	if err != nil || len(report.Overwrites) == 0 {
		return err
	}
	out := s.cmd.ErrOrStderr()
	printWarnings(out, report.Warnings())
	if !terminal.Confirm(ctx, s.cmd.InOrStdin(), out, "Redrive the dead letters?") {
		return fmt.Errorf("nothing was changed, because %s: use --yes to redrive them anyway, or --discard to drop them", report.Warnings()[0])
	}
	return nil
}

func printWarnings(w io.Writer, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
}

func printRedrive(w io.Writer, report *admin.RedriveReport, options admin.RedriveOptions) {
	done := "returned to app %s, which processes them when it runs"
	switch {
	case options.DryRun:
		done = "can be processed again by app %s"
	case options.Discard:
		done = "discarded for app %s"
	}
	fmt.Fprintf(w, "%d dead letters "+done+"\n", report.Redriven, report.App)
	if report.Expired > 0 {
		fmt.Fprintf(w, "%d can no longer take full effect\n", report.Expired)
	}
	if report.Incomplete > 0 && options.Discard {
		fmt.Fprintf(w, "%d more were discarded that lack their record\n", report.Incomplete)
	} else if report.Incomplete > 0 {
		fmt.Fprintf(w, "%d cannot be processed again, because no serde could store their record, and stay until you discard them; "+
			"the log of the app names the operators\n", report.Incomplete)
	}
	if report.Others > 0 {
		fmt.Fprintf(w, "%d records are not dead letters of this app\n", report.Others)
	}
	printWarnings(w, report.Warnings())
}
