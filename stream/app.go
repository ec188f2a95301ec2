package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/engine/redrive"
	"github.com/leatlog/leat/internal/engine/symptom"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/member"
	"github.com/leatlog/leat/stream/internal/monitor"
	"github.com/leatlog/leat/stream/internal/query"
	"github.com/leatlog/leat/stream/internal/rebuild"
	"github.com/leatlog/leat/topology"
)

// App runs a topology. Create it with [New] and call Run once. The other methods are safe for concurrent use.
type App struct {
	plan    *plan.Physical
	cfg     Config
	monitor *monitor.Monitor
	ran     atomic.Bool
	process atomic.Pointer[process] // nil unless the App is connected
	writers sharedWriters
	// follower is nil unless this App is the rebuild of another one.
	follower *rebuild.Follower
	// rebuildStanding is the result of the follower's last successful poll, or nil.
	rebuildStanding atomic.Pointer[rebuild.Standing]
	// loggedReady is set once all tasks have run for the first time.
	loggedReady atomic.Bool
	// rebalanced gets a value at the end of a rebalance.
	rebalanced chan struct{}

	pausing sync.Mutex // held while the workers get the value of paused
	paused  atomic.Bool

	// Tests change these.
	failpoint                    func(step string)
	formerTimeout, watchInterval time.Duration
}

// New returns an App for a plan from topology.Topology.Build. It reports all mistakes in cfg and does not connect yet.
func New(compiled *topology.Plan, cfg Config) (*App, error) {
	p := plan.Open(compiled).For(cfg.AppID)
	if cfg.RestartTask == nil {
		cfg.RestartTask = defaultRestart(p)
	}
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	if len(p.SubTopologies) == 0 {
		return nil, errors.New("stream: the plan is empty: the topology reads no topic")
	}
	if cfg.Guarantee == AtLeastOnce {
		if err := p.CheckAtLeastOnce(); err != nil {
			return nil, fmt.Errorf("stream: %w", err)
		}
	}
	for _, s := range p.Schemas {
		if s.NeedsRegistry() && (cfg.SchemaRegistry == nil || len(cfg.SchemaRegistry.URLs) == 0) {
			return nil, fmt.Errorf("stream: topic %q has a schema: %w", s.Topic, plan.ErrNoRegistry)
		}
	}
	if cfg.SchemaRegistry != nil && cfg.SchemaRegistry.Scratch {
		return nil, errors.New("stream: Config.SchemaRegistry.Scratch is set, so no other program could read the output: remove it")
	}
	return newApp(p, cfg)
}

// newApp returns an App for a configuration that is complete and checked.
func newApp(p *plan.Physical, cfg Config) (*App, error) {
	a := &App{plan: redrive.WithSources(p.Using(cfg.SchemaRegistry), cfg.AppID), cfg: cfg, formerTimeout: formerTimeout, watchInterval: watchInterval}
	m, err := monitor.New(monitor.Config{
		App: cfg.AppID, Log: cfg.Logger.With().Str("app", cfg.AppID).Logger(), Metrics: cfg.Metrics,
		OnState: a.onState, OnRestore: cfg.OnRestore, OnError: cfg.OnError, Plan: p, AddHealth: a.addHealth, AddWork: a.addWork,
		ExpectedProblems: cfg.ExpectedProblems,
	})
	if err != nil {
		return nil, err
	}
	a.monitor = m
	a.rebalanced = make(chan struct{}, 1)
	return a, nil
}

// onState logs the end of a start or a rebalance, and calls the listener of the user.
func (a *App) onState(from, to State) {
	if to == Running {
		message := "all tasks are running"
		if a.follower == nil && !a.loggedReady.Swap(true) {
			message = monitor.ReadyMessage
		}
		a.monitor.Log.Info().Int("tasks", len(a.monitor.Owned())).Str("queries", cmp.Or(a.QueryAddress(), query.Off)).Msg(message)
	}
	if from == Rebalancing {
		select {
		case a.rebalanced <- struct{}{}:
		default:
		}
	}
	if a.cfg.OnState != nil {
		a.cfg.OnState(from, to)
	}
}

// Run runs the App until ctx ends, or until it has drained with Config.Drain. Then it commits, which may take up to 30
// seconds, leaves the group and returns nil. After an error, records that were not committed are processed again at the next start.
//
// Unless it is paused, the app's last process first finishes the records in flight, as Config.Drain does. It gives up
// after 3 seconds without progress, or 15 seconds in total.
//
// If one of your functions holds up the stop for 40 seconds, Run leaves the group and returns an error that names the operator and
// the record. Exit the process then, because the App's stores and ports stay open for as long as the function runs.
func (a *App) Run(ctx context.Context) error {
	if !a.ran.CompareAndSwap(false, true) {
		return errors.New("stream: the App has already run: create a new one")
	}
	end := a.markRunning()
	err := a.run(ctx)
	if err != nil && errors.Is(err, context.Canceled) && ctx.Err() != nil {
		err = nil // ctx has ended during the start
	}
	a.writers.close()
	a.monitor.Close()
	end(err != nil)
	if err != nil {
		err = fmt.Errorf("stream: app %q: %w", a.cfg.AppID, err)
		if errors.Is(err, client.ErrNotAuthorized) {
			err = fmt.Errorf("%w: `leat topology acls` prints the permissions that the app needs; after a change, pass it the new plan with --file", err)
		}
		a.monitor.Report(err)
		a.monitor.SetState(Failed)
		a.monitor.Log.Error().Err(err).Msg(monitor.FailedMessage)
		return err
	}
	a.monitor.SetState(Stopped)
	if a.follower == nil { // a rebuild stops in the middle of a deploy, while its app continues
		a.monitor.Log.Info().Msg("the app has stopped")
	}
	return nil
}

func (a *App) run(ctx context.Context) (err error) {
	a.monitor.SetState(Rebalancing)
	defer start(func(ctx context.Context) {
		a.monitor.Watch(ctx, symptom.Limits{Patience: a.cfg.tuning.Patience, Commit: a.cfg.CommitInterval, Session: a.cfg.SessionTimeout, Idle: a.cfg.IdleTimeout})
	})()
	p := &process{}
	defer func() { err = a.closeAfter(p, err) }()
	if err := a.connect(ctx, p); err != nil {
		return err
	}
	a.process.Store(p)
	defer a.process.Store(nil)
	a.applyPause()

	// Several parts wait for the workers when they stop, so the watch for hung workers must outlast them all.
	watching, stopWatching := context.WithCancel(context.Background())
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer stopWatching()

	// The parts stop in the reverse order of their starts. So the process stays in the group while the workers make their
	// last commit and the sinks write its results.
	host := Host{
		AppID: a.cfg.AppID, Bootstrap: a.cfg.Bootstrap, Dialer: a.cfg.client().LoggedIn(), Stores: p.disk, Topic: p.topics.ID,
		ReplicationFactor: a.cfg.ReplicationFactor, Logger: a.monitor.Log,
	}
	for _, g := range a.cfg.Guests {
		defer start(func(ctx context.Context) {
			if err := runGuest(ctx, g, host); err != nil {
				a.monitor.Fail(err)
			}
		})()
	}
	defer start(func(ctx context.Context) { a.runRebuild(ctx, p) })()
	defer start(func(ctx context.Context) {
		if !p.awaitCatchUp(ctx) {
			return
		}
		p.member.Run(ctx, member.Parts{
			Runners: p.runners, Standbys: p.standbys, Address: a.cfg.queryPort().Published(p.queries.Address()), SetOwners: p.queries.SetOwners,
		})
	})()
	defer func() {
		if err == nil && p.topics.IsSettled() {
			a.writeIntent(ctx, p, plantopic.Stopped)
		}
	}()
	defer start(p.whenSettled(func(ctx context.Context) { a.keepIntent(ctx, p) }))()
	if a.follower == nil { // a rebuild has no outputs to repeat
		defer start(p.topics.MarkConsumed)()
	}
	defer p.sinks.Start()()
	stopWorkers := p.startWorkers()
	defer func() { err = errors.Join(err, stopWorkers()) }()
	defer start(p.whenSettled(p.sources.Run))() // also during a drain, in which a join may need the rest of a snapshot
	defer start(p.tidy)()
	defer start(func(ctx context.Context) { a.publishStuckDeploy(ctx, p) })()
	defer start(func(ctx context.Context) { a.countDeadLetters(ctx, p) })()
	defer start(p.whenSettled(func(ctx context.Context) { a.watchRecords(ctx, p) }))()
	defer start(p.whenSettled(func(ctx context.Context) {
		p.topics.MeasureProgress(ctx, progress.Limits{Order: a.cfg.OrderDelay, Idle: a.cfg.IdleTimeout}, p.wakeWorkers)
	}))()
	defer start(p.whenSettled(func(ctx context.Context) {
		p.topics.Watch(ctx, a.watchInterval, a.cfg.InstanceID != "", p.member.Reassign)
	}))()

	drained := make(chan struct{})
	defer start(p.whenSettled(func(ctx context.Context) {
		if a.cfg.Drain && p.topics.AwaitDrained(ctx, p.restWorkers, a.applyPause) {
			close(drained)
		}
	}))()

	select {
	case <-ctx.Done():
	case <-drained:
	case err = <-a.monitor.Fatal():
	}
	a.monitor.SetState(Stopping)
	for _, r := range p.runners {
		watchers.Go(func() { r.AbandonIfHung(watching) })
	}
	if err == nil && a.follower == nil { // a rebuild simply resumes
		err = a.drainAtStop(p)
	}
	p.member.Stopping()
	return err
}

// start runs a function on its own goroutine. stop ends its context and waits until it has returned.
func start(run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// Pause stops the processing of records and the timers of operators in this process until [App.Resume]. It can be called
// before Run. The process commits what it has processed, keeps its tasks and continues to restore stores. The [State]
// does not change. Queries return committed state.
//
// If records wait for half an hour, the App will report stuck-input, unless Config.ExpectedProblems has "paused-tasks".
func (a *App) Pause() {
	a.paused.Store(true)
	a.applyPause()
}

// Resume continues after [App.Pause].
func (a *App) Resume() {
	a.paused.Store(false)
	a.applyPause()
}

// isPaused reports whether the App is paused.
func (a *App) isPaused() bool { return a.paused.Load() }

func (a *App) applyPause() {
	a.pausing.Lock()
	defer a.pausing.Unlock()
	if p := a.process.Load(); p != nil {
		for _, r := range p.runners {
			r.Pause(a.paused.Load())
		}
	}
}

// QueryAddress returns the address, HOST:PORT, of the query endpoint. It is "" if the App does not run or has no
// such endpoint, see Config.Query.Listen.
func (a *App) QueryAddress() string {
	if q := a.queries(); q != nil {
		return q.Address()
	}
	return ""
}

// queries returns the service for queries, or nil unless the App runs.
func (a *App) queries() *query.Service {
	if p := a.process.Load(); p != nil {
		return p.queries
	}
	return nil
}

// awaitProcess waits until the App has connected. It returns ErrNotRunning if the App has ended.
func (a *App) awaitProcess(ctx context.Context) (*process, error) {
	return query.Retry(ctx, func() (*process, error) {
		if p := a.process.Load(); p != nil {
			return p, nil
		}
		if state := a.State(); state == Stopping || state == Stopped || state == Failed {
			return nil, ErrNotRunning
		}
		return nil, query.ErrStarting
	})
}
