package stream

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/rescale"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// finishBeforeStart calls finishOperation if an unfinished operation is in the program's way. A prune is only in the way
// of a program that needs one of its topics, or of the first program after a restore or a rescale.
func (a *App) finishBeforeStart(ctx context.Context, c *client.Client) error {
	h, err := plantopic.ReadHistory(ctx, c, a.cfg.AppID)
	if err != nil || h.Unfinished.Kind == "" || h.Copied { // the comparison of plans will refuse a copy
		return err
	}
	program := manifest.New(a.plan.WithRebuilds(h.Manifest.Rebuilds()), a.cfg.AppID, nil)
	canRun := !h.Unfinished.HoldsApp() && h.Record.Program != ""
	if canRun && !slices.ContainsFunc(h.Unfinished.Obsolete, program.Uses) {
		return nil
	}
	return a.finishOperation(ctx, c)
}

// finishOperation returns once the app has no committed operation with work left. It waits while somebody else is doing
// that work, and otherwise does it. If it can't, the error names the command to run.
func (a *App) finishOperation(ctx context.Context, c *client.Client) error {
	app := a.asTarget(c)
	app.Log.Info().Msg("a change to the app has work left, which this process will do unless another one is doing it")
	for {
		basis, err := app.AwaitOwner(ctx, cmp.Or(a.cfg.tuning().OwnerTimeout, offline.OwnerTimeout))
		if err != nil || basis.Unfinished.Kind == "" {
			return err
		}
		if err := a.resumeOperation(ctx, app, basis); err != nil && !errors.Is(err, transition.ErrConflict) {
			return err
		}
	}
}

// asTarget returns the app in the form that an operation works on.
func (a *App) asTarget(c *client.Client) offline.App {
	writer := offline.WriterConfig{Codec: a.cfg.codec()}
	return offline.App{
		ID: a.cfg.AppID, Client: c, Log: a.monitor.Log, Writer: writer, AtLeastOnce: a.cfg.Guarantee == AtLeastOnce, Replication: a.cfg.ReplicationFactor,
	}
}

func (a *App) resumeOperation(ctx context.Context, app offline.App, basis *offline.Basis) error {
	ctx, err := scope.Enter(ctx, app.Client, app.ID, scope.Named{Topics: a.cfg.AllowTopics, Program: manifest.New(a.plan, app.ID, nil)})
	if err != nil {
		return err
	}
	switch basis.Unfinished.Kind {
	case transition.Reset, transition.Prune:
		op, err := basis.TakeOver(ctx)
		if err != nil {
			return err
		}
		return op.Finish(ctx, offline.CleanUp)
	case transition.Conversion:
		op, err := basis.TakeOver(ctx)
		if err != nil {
			return err
		}
		return upgrade.Finish(ctx, app, op, a.plan)
	case transition.Rescale:
		return rescale.Resume(ctx, rescale.Config{App: app, Plan: a.plan, Now: time.Now, SenderDelay: rescale.SenderDelay}, basis)
	}
	return basis.Unfinished.Refusal()
}
