package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/cut"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/internal/lifecycle/startup"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/member"
	"github.com/leatlog/leat/stream/internal/query"
	"github.com/leatlog/leat/stream/internal/runner"
	"github.com/leatlog/leat/stream/report"
)

const (
	// rebuildDirectory is the subdirectory of Config.StateDir for the stores of rebuilds.
	rebuildDirectory = "rebuilds"
	// rebuildLogInterval is how often a rebuild's progress is logged.
	rebuildLogInterval = 5 * time.Second
	// deadLetterInterval is how often a process looks for dead letters while it waits for the previous version to leave.
	deadLetterInterval = time.Second
	// cutoverPoll is how often a process checks the rebuild while the app's output is paused for it.
	cutoverPoll = 50 * time.Millisecond
)

// rebuildRun tracks this process's share of a rebuild. Package rebuild explains the design.
type rebuildRun struct {
	// app recomputes the stores.
	app      *App
	follower *rebuild.Follower
	stores   []string
	log      zerolog.Logger
	// earlier lists the IDs of rebuilds that existed before the cutover. They are all obsolete once it completes.
	earlier []string
	// checker belongs to the app that will adopt the stores. It checks whether the deploy can still go ahead.
	checker *startup.Checker
	// caughtUp is done once the rebuild is close enough for this process to join the serving app's group. Joining must
	// not happen earlier, because it makes the process report ready, and a rolling update then stops a serving process.
	caughtUp    context.Context
	setCaughtUp context.CancelFunc
	// handedOver is closed by [App.handOver].
	handedOver chan struct{}
}

// prepareRebuild sets p.rebuild if the deploy needs a rebuild.
func (a *App) prepareRebuild(ctx context.Context, p *process) error {
	pending, serving, err := p.deployer.Checker().PendingRebuild()
	if err != nil || pending == nil {
		return err
	}
	pruned := cut.Plan(a.plan, a.cfg.AppID, pending, p.topics.Layout().Partitions)
	follower := rebuild.New(rebuild.Config{Client: p.client, Serving: serving, Rebuild: pending, Plan: pruned, IdleTimeout: a.cfg.IdleTimeout})
	earlier, err := rebuild.List(ctx, p.client, a.cfg.AppID)
	if err != nil {
		return err
	}
	if _, err := follower.Poll(ctx); err != nil { // fails if the cutover has happened, in which case the list may include newer rebuilds
		earlier = nil
	}
	app, err := newApp(pruned, a.rebuildConfig(follower.App()))
	if err != nil {
		return err
	}
	app.follower = follower
	r := &rebuildRun{app: app, follower: follower, stores: pending.Stores, earlier: append(earlier, pending.ID), checker: p.deployer.Checker()}
	r.log = a.monitor.Log.With().Str("rebuild", follower.App()).Strs("stores", pending.Stores).Logger()
	r.caughtUp, r.setCaughtUp = context.WithCancel(context.Background())
	r.handedOver = make(chan struct{})
	p.rebuild = r
	p.deployer.AwaitRebuild = r.awaitComplete
	return nil
}

// rebuildConfig returns the App's configuration without the parts that two apps in one process can't share.
func (a *App) rebuildConfig(id string) Config {
	cfg := a.cfg
	cfg.AppID = id
	cfg.InstanceID = ""
	cfg.StandbyReplicas = 0
	cfg.Drain = false
	cfg.AcceptLostRecords = false
	cfg.Guests = nil
	cfg.Tracer = nil
	cfg.OnState = nil
	cfg.OnRestore = nil
	cfg.Stores = nil
	if cfg.StateDir != "" {
		cfg.StateDir = filepath.Join(cfg.StateDir, rebuildDirectory, id)
	}
	port := cfg.queryPort().ForRebuild()
	cfg.Query.Listen = port.Listen
	cfg.Query.Advertise = port.Advertise
	if cfg.LivenessListen != member.LivenessOff {
		cfg.LivenessListen = ""
	}
	return cfg
}

// runRebuild runs the pending rebuild, if any. Once the app has started, it deletes the scratch data left by rebuilds.
func (a *App) runRebuild(ctx context.Context, p *process) {
	if p.rebuild != nil {
		untilAdopted, stop := context.WithCancel(ctx)
		defer stop()
		defer start(p.whenSettled(func(context.Context) { stop() }))()
		err := p.rebuild.run(untilAdopted)
		if errors.Is(err, runner.ErrHung) {
			p.rebuildHang = err
			a.monitor.Fail(err)
			return
		}
		if err != nil && untilAdopted.Err() == nil {
			a.monitor.Fail(fmt.Errorf("the rebuild has failed, and the app's stores are unchanged: %w", err))
			return
		}
	}
	if !p.startup.AwaitSettled(ctx) {
		return
	}
	a.handOver(ctx, p)
	for wait := rebuild.PollInterval; ; wait *= 2 {
		err := a.removeRebuilds(ctx, p)
		if err == nil || !pause.For(ctx, wait) {
			return
		}
		if wait > a.cfg.SessionTimeout { // earlier failures are expected, since the rebuild's group may still have members
			a.monitor.Log.Warn().Err(err).Msg("could not delete a finished rebuild's scratch data; trying again")
		}
	}
}

func (a *App) removeRebuilds(ctx context.Context, p *process) error {
	var failed []error
	ids := p.deployer.Checker().AdoptedRebuilds()
	if p.rebuild != nil {
		ids = append(ids, p.rebuild.earlier...)
	}
	for _, id := range ids {
		failed = append(failed, rebuild.Remove(ctx, p.client, a.cfg.AppID, id))
	}
	if a.cfg.StateDir != "" {
		failed = append(failed, os.RemoveAll(filepath.Join(a.cfg.StateDir, rebuildDirectory)))
	}
	return errors.Join(failed...)
}

// runningRebuild returns the App that is rebuilding this one's stores, or nil.
func (a *App) runningRebuild() *App {
	p := a.process.Load()
	if p == nil || p.rebuild == nil || p.startup.IsSettled() {
		return nil
	}
	return p.rebuild.app
}

// rebuildQueries returns the rebuild's query service if the rebuild covers store and has caught up. Otherwise it
// returns nil.
func (a *App) rebuildQueries(store string) *query.Service {
	p := a.process.Load()
	if p == nil || p.rebuild == nil || p.rebuild.caughtUp.Err() == nil || !slices.Contains(p.rebuild.stores, store) {
		return nil
	}
	return p.rebuild.app.queries()
}

// awaitCatchUp waits until the process may join its group, and reports whether that happened before ctx ended.
func (p *process) awaitCatchUp(ctx context.Context) bool {
	if p.rebuild == nil {
		return true
	}
	select {
	case <-p.rebuild.caughtUp.Done():
		return true
	case <-ctx.Done():
		return false
	}
}

// run runs the rebuild until the serving program has been replaced, or until ctx ends.
func (r *rebuildRun) run(ctx context.Context) (result error) {
	r.log.Info().Msg("rebuilding stores from the input; processes of the previous version can keep running")
	ended := make(chan error, 1)
	var appErr error
	stop := start(func(ctx context.Context) {
		appErr = r.app.Run(ctx)
		ended <- appErr
	})
	defer func() {
		stop()
		if errors.Is(appErr, runner.ErrHung) { // its stores are still open, so they can't be handed over
			result = appErr
		}
	}()

	catchUp := rebuild.CatchUp{Stages: len(r.app.plan.SubTopologies)}
	var failure error
	deadLetters := startup.DeadLetterCounters{}
	checked := time.Now()
	logged := time.Now()
	for {
		status, err := r.follower.Poll(ctx)
		if err == nil {
			err = r.noticeStop(ctx)
		}
		switch {
		case errors.Is(err, rebuild.ErrOver): // ignore any failure, which the cutover itself may have caused
			r.setCaughtUp()
			return nil
		case failure != nil:
			return failure
		case errors.As(err, new(*rebuild.AheadError)), errors.As(err, new(*report.PlanError)), errors.Is(err, client.ErrNotAuthorized):
			return err
		}
		isClose := err == nil && catchUp.Observe(status, time.Now())
		if r.caughtUp.Err() == nil && (isClose || time.Since(logged) >= rebuildLogInterval) {
			logged = time.Now()
			err = cmp.Or(err, r.checker.CheckRebuild(ctx))
			switch {
			case errors.As(err, new(*report.PlanError)):
				return err
			case isClose && err == nil:
				r.tryToJoin(ctx)
			default:
				r.log.Info().Err(err).Msg("rebuilding: " + catchUp.Progress(logged).String())
			}
		}
		if r.caughtUp.Err() != nil && time.Since(checked) >= deadLetterInterval {
			checked = time.Now()
			if err := r.checker.CheckDeadLetters(ctx, deadLetters); errors.As(err, new(*report.PlanError)) {
				failure = err // the next poll shows whether the dead letter came after the cutover
			}
		}
		r.app.rebuildStanding.Store(catchUp.Standing(r.stores, r.caughtUp.Err() != nil, time.Now()))

		r.wake()
		select {
		case <-time.After(rebuild.PollInterval):
		case failure = <-ended:
		case <-ctx.Done():
			return nil
		}
	}
}

// noticeStop lets the rebuild finish if the previous version has stopped before this process was ready.
func (r *rebuildRun) noticeStop(ctx context.Context) error {
	if r.caughtUp.Err() != nil || !r.follower.AwaitsFinalCut() {
		return nil
	}
	if stopped, err := r.follower.ServingHasStopped(ctx); err != nil || !stopped {
		return err
	}
	if err := r.checker.CheckRebuild(ctx); err != nil { // it may have stopped in the middle of a backlog
		return err
	}
	return r.follower.DeclareFinal(ctx)
}

// tryToJoin lets the process join the app's group, unless the previous version has to catch up first.
func (r *rebuildRun) tryToJoin(ctx context.Context) {
	err := r.checker.CheckSkew(ctx)
	if err == nil {
		err = r.follower.RequestCatchUp(ctx)
	}
	if err != nil {
		r.log.Warn().Err(err).Msg("the rebuild is waiting for the previous version")
		return
	}
	r.log.Info().Msg("the rebuild has nearly caught up; the app will switch to it when the previous version has left")
	r.setCaughtUp()
}

// wake notifies the rebuild's tasks that their target offsets may have advanced.
func (r *rebuildRun) wake() {
	if p := r.app.process.Load(); p != nil {
		p.wakeWorkers()
	}
}

// awaitComplete waits until the rebuild has processed all input that the previous program has committed.
func (r *rebuildRun) awaitComplete(ctx context.Context) (deploy.Outcome, error) {
	logged := time.Now()
	for {
		status, err := r.follower.Poll(ctx)
		if err == nil && r.follower.AwaitsFinalCut() {
			err = r.follower.DeclareFinal(ctx)
		}
		switch {
		case err != nil:
			return deploy.Outcome{}, fmt.Errorf("wait for the rebuild: %w", err)
		case status.Complete && status.Gap != nil:
			return deploy.Outcome{}, status.Gap
		case status.Complete:
			r.log.Info().Msg("the rebuild is complete; switching to the rebuilt stores")
			return status.Outcome, nil
		}
		if time.Since(logged) >= rebuildLogInterval {
			logged = time.Now()
			r.log.Warn().Int64("offsets_left", status.Behind(status.Targets)).
				Msg("the output is paused until the rebuild has reached the point at which the previous version stopped")
		}
		r.wake()
		if !pause.For(ctx, cutoverPoll) {
			return deploy.Outcome{}, ctx.Err()
		}
	}
}
