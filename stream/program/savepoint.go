package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/terminal"
	"github.com/leatlog/leat/stream/admin"
)

// checkSavepoint checks --save and --restore against the other options.
func (o *options) checkSavepoint() error {
	actions := []string{"save", "restore", "export-events", "import-events", "restart-source", "reset", "rescale", "drain", "plan", "replay", "until-end"}
	actions = slices.DeleteFunc(actions, func(name string) bool { return !o.given[name] })
	switch {
	case o.retire && !o.given["save"]:
		return errors.New("--retire belongs to a move: add --save DIR")
	case o.isMaintenance() && len(actions) > 1:
		return fmt.Errorf("the program ends after --%s: leave out --%s", actions[0], actions[1])
	}
	return nil
}

// isMaintenance reports whether the flags request a one-off operation on the app, such as --save.
func (o *options) isMaintenance() bool {
	return o.given["save"] || o.given["restore"] || o.given["restart-source"] || o.events.entity != ""
}

// runMaintenance performs a one-off operation on the app. It doesn't start the app afterwards, because every
// restart of such a process would repeat the operation.
func (o *options) runMaintenance(ctx context.Context, c *cluster, r *Running, out io.Writer) (err error) {
	defer func() {
		if err != nil && ctx.Err() != nil { // don't let an interrupt pass for success
			err = errors.New("the program was interrupted: run it again with the same options")
		}
	}()
	if c.broker != nil { // end the previous run's sessions, including those of other apps that shared Running.Config
		groups, err := c.client.Groups(ctx)
		for i := 0; i < len(groups) && err == nil; i++ {
			err = c.client.RemoveInstance(ctx, groups[i].Group, r.Config.InstanceID, "the program has stopped")
		}
		if err != nil {
			return err
		}
	}
	if o.given["restart-source"] {
		return r.restartSources(ctx, o.restartSource)
	}
	if o.events.entity != "" {
		return r.copyEvents(ctx, o.events, o.given["import-events"])
	}
	if o.given["restore"] {
		return r.restore(ctx, o.restore, o.yes, out)
	}
	// A savepoint is the only way to move an embedded broker's topics to another cluster, so include them all.
	options := admin.SaveOptions{Retire: o.retire, WholeCluster: c.broker != nil}
	report, err := admin.Save(ctx, r.Config, o.save, options)
	if err != nil {
		return err
	}
	r.warn(report.Warnings)
	_, err = fmt.Fprintf(out, "saved %s to %s\n", strings.Join(report.Apps, ", "), o.save)
	return err
}

// restore logs the consequences of restoring a savepoint, asks for confirmation on a terminal, and then restores it.
func (r *Running) restore(ctx context.Context, dir string, yes bool, out io.Writer) error {
	planned, err := admin.Restore(ctx, r.Config, dir, admin.RestoreOptions{DryRun: true})
	if err != nil {
		return err
	}
	r.warn(planned.Warnings)
	if len(planned.Warnings) > 0 && !yes && terminal.Is(r.stdin) && !terminal.Confirm(ctx, r.stdin, r.stderr, "Restore the app?") {
		return errors.New("nothing was changed: use --yes to restore without this question")
	}
	report, err := admin.Restore(ctx, r.Config, dir, admin.RestoreOptions{})
	if err != nil {
		return err
	}
	r.warn(slices.DeleteFunc(report.Warnings, func(warning string) bool { return slices.Contains(planned.Warnings, warning) }))
	if report.Repeated {
		_, err = fmt.Fprintln(out, "nothing was changed: this savepoint has been restored here before")
	} else {
		_, err = fmt.Fprintf(out, "restored %s: start the program without --restore\n", strings.Join(report.Apps, ", "))
	}
	return err
}

func (r *Running) warn(warnings []string) {
	for _, warning := range warnings {
		r.log.Warn().Msg(warning)
	}
}
