package program

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/terminal"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
)

// prepareReset checks that the app will be able to start after a reset, and logs the reset's consequences. On a
// terminal, it asks for confirmation.
func (r *Running) prepareReset(ctx context.Context, built *topology.Plan, yes bool) error {
	if err := r.App.Check(ctx); err != nil {
		return err
	}
	report, err := admin.Reset(ctx, r.Config, admin.ResetOptions{Plan: built, DryRun: true})
	if errors.Is(err, stream.ErrNoApp) {
		return nil
	} else if err != nil {
		return err
	}
	if report.ReadsAgain() {
		report.Outputs = deploy.NewManifest(r.plan, r.Config.AppID, nil).Outputs() // this version's outputs, not the deployed version's
	}
	removed := r.removedSourceWarnings(report)
	report.Sources = r.resumedSources(report)
	warnings := append(report.Warnings(), removed...)
	r.warn(warnings)
	if len(warnings) > 0 && !yes && terminal.Is(r.stdin) && !terminal.Confirm(ctx, r.stdin, r.stderr, "Reset the app?") {
		return errors.New("nothing was changed: use --yes to reset without this question")
	}
	return nil
}

// resumedSources returns the topology's sources that already have a topic, and so won't read their input again. That
// includes a source whose name an older version of the app has used.
func (r *Running) resumedSources(report *admin.ResetReport) (names []string) {
	for _, input := range report.Inputs {
		if feed := r.plan.FeedOf(input.Topic); feed != nil {
			names = append(names, feed.Name)
		}
	}
	return slices.Compact(names)
}

// removedSourceWarnings returns a warning for each of the deployed sources that is no longer in the topology.
func (r *Running) removedSourceWarnings(report *admin.ResetReport) (warnings []string) {
	for _, name := range report.Sources {
		topic := plan.FeedTopic(report.App, name)
		if r.plan.FeedOf(topic) != nil {
			continue
		}
		warnings = append(warnings, fmt.Sprintf("the records of the removed source %q will no longer count; once you don't want to roll back, "+
			"delete topics %s and %s, and the source's replication slot if it has one", name, topic, plan.PositionTopic(report.App, name)))
	}
	return warnings
}

// reset makes the app forget its state and process its input again.
func (r *Running) reset(ctx context.Context, built *topology.Plan) error {
	report, err := admin.Reset(ctx, r.Config, admin.ResetOptions{Plan: built})
	if errors.Is(err, stream.ErrNoApp) {
		r.log.Info().Msg("there is no state to reset")
		return nil
	}
	if err != nil {
		return err
	}
	r.log.Info().Strs("deleted", report.Deleted).Msg("reset: the state is deleted, and the app starts over")
	return nil
}
