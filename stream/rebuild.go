package stream

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/cut"
	"github.com/leatlog/leat/stream/internal/lifecycle/cutover"
	"github.com/leatlog/leat/stream/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/stream/internal/process/budget"
	"github.com/leatlog/leat/stream/internal/process/member"
	"github.com/leatlog/leat/stream/internal/process/placement"
	"github.com/leatlog/leat/stream/internal/process/runner"
	"github.com/leatlog/leat/stream/internal/query"
)

// rebuildDirectory is the subdirectory of Config.StateDir for the stores of rebuilds.
const rebuildDirectory = "rebuilds"

// rebuildRun tracks this process's share of a rebuild. Package rebuild explains the design.
type rebuildRun struct {
	// app recomputes the stores.
	app        *App
	supervisor *cutover.Supervisor
	stores     []string
	log        zerolog.Logger
	// earlier lists the IDs of rebuilds that existed before the cutover. They are all obsolete once it completes.
	earlier []string
}

// prepareRebuild sets p.rebuild if the deploy needs a rebuild.
func (a *App) prepareRebuild(ctx context.Context, p *process) error {
	pending := p.Deployer.Checker().PendingRebuild()
	if pending == nil {
		return nil
	}
	serving, err := p.Deployer.Checker().ServingManifest()
	if err != nil {
		return err
	}
	pruned := cut.Plan(a.plan, a.cfg.AppID, pending, p.Topics.Layout().Partitions)
	follower := rebuild.New(rebuild.Config{
		Client: p.Client, Lifecycle: p.Deployer.Lifecycle(), Serving: serving, Rebuild: pending, Plan: pruned, IdleTimeout: a.cfg.IdleTimeout,
	})
	earlier, err := rebuild.List(ctx, p.Client, a.cfg.AppID)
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
	app.deploy = &placement.Deploy{Program: p.Topics, Serving: serving}
	if a.failpoint != nil {
		app.failpoint = func(step string) { a.failpoint(step + " in the rebuild") }
	}
	app.preload = p.sources.Preload(pending.ID, pending.NewInputs)
	r := &rebuildRun{app: app, stores: pending.Stores, earlier: append(earlier, pending.ID)}
	r.log = a.monitor.Log.With().Str("rebuild", follower.App()).Strs("stores", pending.Subjects()).Logger()
	r.supervisor = cutover.NewSupervisor(cutover.Config{
		Follower: follower, Log: r.log, Stores: pending.Subjects(), Patience: a.handoverPatience(), CommitInterval: a.cfg.CommitInterval,
		Wake: r.wake, IsRunning: func() bool { return app.State() == Running }, IsLoading: app.preload.IsLoading,
		Publish: func(s *rebuild.Standing) {
			s.Report.Changes = p.Deployer.Checker().RebuildSummary()
			app.rebuildStanding.Store(s)
		},
	})
	p.rebuild = r
	return nil
}

// rebuildConfig returns the App's configuration without the parts that two apps in one process can't share.
func (a *App) rebuildConfig(id string) Config {
	cfg := a.cfg
	cfg.AppID = id
	cfg.InstanceID = ""
	cfg.StandbyReplicas = 0
	cfg.Drain = false
	cfg.Rescale = 0
	cfg.AcceptLostRecords = false
	cfg.Guests = nil
	cfg.Tracer = nil
	cfg.OnState = nil
	cfg.OnRestore = nil
	cfg.Stores = nil
	// A rebuild skips all records that the app has ever skipped. The verification reports any others.
	cfg.ExpectedProblems = append(slices.Clip(cfg.ExpectedProblems), status.SkippedRecords)
	cfg.MemoryBytes = max(budget.Smallest, cfg.MemoryBytes/2) // the rest is for the stores that the app restores meanwhile
	if cfg.StateDir != "" {
		cfg.StateDir = filepath.Join(cfg.StateDir, rebuildDirectory, id)
	}
	cfg.Query = QueryPort(cfg.queryPort().ForRebuild())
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
	if !p.Startup.AwaitSettled(ctx) {
		return
	}
	for wait := rebuild.PollInterval; ; wait *= 2 {
		err := a.removeRebuilds(ctx, p)
		p.hasTriedCleanup.Store(true)
		if err == nil || !pause.For(ctx, wait) {
			return
		}
		if wait > a.cfg.SessionTimeout { // earlier failures are expected, since the rebuild's group may still have members
			a.monitor.Log.Warn().Err(err).Msg("could not clean up after a finished rebuild; trying again")
		}
	}
}

func (a *App) removeRebuilds(ctx context.Context, p *process) error {
	var failed []error
	ids := p.Deployer.Checker().AdoptedRebuilds()
	if p.rebuild != nil {
		ids = append(ids, p.rebuild.earlier...)
	}
	for _, id := range ids {
		failed = append(failed, rebuild.Remove(ctx, p.Client, a.cfg.AppID, id))
	}
	if a.cfg.StateDir != "" {
		failed = append(failed, os.RemoveAll(filepath.Join(a.cfg.StateDir, rebuildDirectory)))
	}
	return errors.Join(failed...)
}

// runSources runs the app's sources until ctx ends. Before the cutover, it runs only the new ones that the rebuild needs.
func (p *process) runSources(ctx context.Context) {
	if r := p.rebuild; r != nil {
		stop := start(func(ctx context.Context) { r.app.preload.Run(ctx, r.app.monitor.OwnsFirstTask) })
		p.Startup.AwaitSettled(ctx)
		stop()
	}
	p.whenSettled(p.sources.Run)(ctx)
}

// runningRebuild returns the App that is rebuilding this one's stores, or nil.
func (a *App) runningRebuild() *App {
	p := a.process.Load()
	if p == nil || p.rebuild == nil || p.Startup.IsSettled() {
		return nil
	}
	return p.rebuild.app
}

// isRebuildFailing reports whether a task in this process's share of a pending rebuild is failing.
func (a *App) isRebuildFailing() bool {
	r := a.runningRebuild()
	return r != nil && r.monitor.HasFailingTask()
}

// rebuildQueries returns the rebuild's query service if the rebuild covers store and has caught up. Otherwise it
// returns nil.
func (a *App) rebuildQueries(store string) *query.Service {
	p := a.process.Load()
	if p == nil || p.rebuild == nil || !p.rebuild.supervisor.HasCaughtUp() || !slices.Contains(p.rebuild.stores, store) {
		return nil
	}
	return p.rebuild.app.queries()
}

// awaitChangelogs waits until the rebuild has created its changelogs, which the app's standbys will follow. It reports
// whether that happened before ctx ended.
func (r *rebuildRun) awaitChangelogs(ctx context.Context) bool {
	const interval = 20 * time.Millisecond
	for range pause.Every(ctx, interval) {
		if p := r.app.process.Load(); r.supervisor.HasCaughtUp() || (p != nil && p.Startup.IsSettled()) {
			return true
		}
	}
	return false
}

// run runs the rebuild until the serving program has been replaced, or until ctx ends.
func (r *rebuildRun) run(ctx context.Context) (result error) {
	r.log.Info().Msg("rebuilding stores; processes of the previous version can keep running")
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

	return r.supervisor.Follow(ctx, ended)
}

// wake notifies the rebuild's tasks that their target offsets may have advanced.
func (r *rebuildRun) wake() {
	if p := r.app.process.Load(); p != nil {
		p.wakeWorkers()
	}
}
