package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/rescale"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/topology"
)

// RescaleOptions configures [Rescale].
type RescaleOptions struct {
	// Partitions is the new partition count. It must be a multiple of the current count.
	Partitions int32
	// AddToInputs also adds partitions to the input topics, which affects all their producers and consumers. Without it,
	// state that follows an input's partitioning is rescaled only if that input already has the new partition count.
	// Topics that belong to the app's own entities are always expanded.
	AddToInputs bool
	// DryRun runs all checks and returns the report, but changes nothing.
	DryRun bool
}

// RescaleReport describes what a [Rescale] does.
type RescaleReport struct {
	// Topics lists the inputs, repartition topics and changelogs whose contents are redistributed. It is empty if there
	// is nothing to do.
	Topics []string `json:"topics"`
	// Warnings explains which parts of the app aren't rescaled, and why.
	Warnings []string `json:"warnings,omitempty"`
}

// Rescale spreads a stopped app over more partitions, so that more workers can share the load. It moves each key's
// state, timers and unprocessed records to the key's new task, and the app then resumes where it left off. Rescale is
// also the remedy for [stream.ErrPartitionsAdded]. p must be the plan that the app last ran. See
// docs/guides/rescale.md. To rescale an app without stopping it, set [stream.Config.Rescale] instead.
//
// Rescale first reads all state and unread input. If anything can't be redistributed, it returns an error without
// making changes. If it fails after that point or is interrupted, call it again or start the app, which
// finishes it first. You don't need to delete state directories. If there is nothing to do, Rescale returns
// immediately, even if the app is running.
//
// Starting a second Rescale of the same app makes the first one fail. This protection relies on transactions, so with
// [stream.AtLeastOnce] you must make sure that only one runs at a time.
//
// Rescale returns [stream.ErrNoApp] if the app has never run, or has neither stores nor internal topics.
func Rescale(ctx context.Context, p *topology.Plan, cfg stream.Config, options RescaleOptions) (*RescaleReport, error) {
	if options.Partitions < 1 {
		return nil, fmt.Errorf("stream: RescaleOptions.Partitions is %d: set it to the new number of partitions", options.Partitions)
	}
	if cfg.Guarantee == stream.AtLeastOnce {
		if err := plan.Open(p).CheckAtLeastOnce(); err != nil {
			return nil, fmt.Errorf("stream: %w", err)
		}
	}
	what := fmt.Sprintf("rescale app %q to %d partitions", cfg.AppID, options.Partitions)
	return inScope(ctx, cfg, namedBy(cfg, p, scope.GrowInputs), what, func(ctx context.Context, app offline.App) (*RescaleReport, error) {
		app.Log = app.Log.With().Str("app", app.ID).Logger()
		topics, warnings, err := rescale.Run(ctx, rescale.Config{
			App: app, Plan: plan.Open(p).For(app.ID), Partitions: options.Partitions, AddToInputs: options.AddToInputs, DryRun: options.DryRun,
			AcceptLostRecords: cfg.AcceptLostRecords, Now: time.Now, SenderDelay: rescale.SenderDelay,
		})
		return &RescaleReport{Topics: topics, Warnings: warnings}, err
	})
}
