package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/member"
	"github.com/leatlog/leat/stream/internal/offline"
	"github.com/leatlog/leat/stream/internal/rescale"
	"github.com/leatlog/leat/topology"
)

// rescaleSaveInterval is roughly the work that a rescale repeats after an interruption.
const rescaleSaveInterval = 30 * time.Second

// senderDelay is the time within which Leat's own senders of commands notice added partitions. A client looks for them
// every two seconds, and an app every five.
const senderDelay = 8 * time.Second

// RescaleOptions are the options of [Rescale].
type RescaleOptions struct {
	// Partitions is the new number of partitions. It must be a multiple of the present one.
	Partitions int32
	// AddToInputs also adds partitions to the input topics, which affects all of their producers and consumers. By default, state that
	// is partitioned by an input is rescaled only if that topic already has the new number. The topics of the app's own
	// entities always get their partitions.
	AddToInputs bool
	// DryRun makes all checks and returns the report, but changes nothing.
	DryRun bool
}

// RescaleReport describes what a [Rescale] does.
type RescaleReport struct {
	// Topics are the inputs, repartition topics and changelogs whose contents are redistributed. There are none if nothing is left to do.
	Topics []string `json:"topics"`
	// Warnings has a sentence for each part of the app that is left out, with the reason.
	Warnings []string `json:"warnings,omitempty"`
}

// Rescale gives a stopped app more partitions, so that more workers can share its work. It moves the state, the timers and the
// unprocessed records of each key to its new task, and the app continues where it was. It also lets an app continue after
// [stream.ErrPartitionsAdded]. p must be the plan that ran last. See docs/guides/rescale.md.
//
// Rescale first reads all state and all unread input. If something cannot be redistributed, the error says why, and nothing has
// changed. Repeat a Rescale that has failed later or was interrupted. The app does not start before that. State directories can stay. If
// there is nothing to do, Rescale returns at once, also while the app runs.
//
// A second Rescale of the app makes the first one fail. That needs transactions, so with [stream.AtLeastOnce] run only one at a time.
//
// The error is [stream.ErrNoApp] if the app has not run yet, or has neither stores nor internal topics.
func Rescale(ctx context.Context, p *topology.Plan, cfg stream.Config, options RescaleOptions) (*RescaleReport, error) {
	if err := member.CheckAppID(cfg.AppID); err != nil {
		return nil, err
	}
	if options.Partitions < 1 {
		return nil, fmt.Errorf("stream: RescaleOptions.Partitions is %d: give the number of partitions that the app will have", options.Partitions)
	}
	if cfg.Guarantee == stream.AtLeastOnce {
		if err := plan.Open(p).CheckAtLeastOnce(); err != nil {
			return nil, fmt.Errorf("stream: %w", err)
		}
	}
	c, err := connect(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	report, err := rescale.Run(ctx, rescale.Config{
		App: cfg.AppID, Plan: plan.Open(p).For(cfg.AppID), Client: c, Log: cfg.Logger.With().Str("app", cfg.AppID).Logger(),
		Partitions: options.Partitions, AddToInputs: options.AddToInputs, DryRun: options.DryRun,
		ExactlyOnce: cfg.Guarantee == stream.ExactlyOnce, AcceptLostRecords: cfg.AcceptLostRecords, Codec: codec(cfg), Now: time.Now,
		SaveInterval: rescaleSaveInterval, SenderDelay: senderDelay,
		Stopped: func(ctx context.Context) error { return offline.CheckStopped(ctx, c, cfg.AppID) },
	})
	if errors.Is(err, rescale.ErrNoPlan) {
		err = stream.ErrNoApp
	}
	if err != nil {
		return nil, fmt.Errorf("stream: rescale app %q to %d partitions: %w", cfg.AppID, options.Partitions, err)
	}
	return new(RescaleReport(report)), nil
}
