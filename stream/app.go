package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/app/assign"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/app/status"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/badger"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream/internal/liveness"
)

// ErrRunAgain is returned by [App.Run] if it was called before.
var ErrRunAgain = errors.New("stream: the App has already run: create a new one")

// App runs a topology. Create it with [New] and call Run once. The other methods are safe for concurrent use.
type App struct {
	plan    *plan.Physical
	cfg     Config
	log     zerolog.Logger
	status  lifecycle
	metrics *metrics
	flow    flow
	ran     atomic.Bool

	// Set by connect, before the workers and the group start.
	client *client.Client
	// layout combines the plan with the topics of the cluster. It is replaced when topics get more
	// partitions. Load it once if all parts of a decision must see the same layout.
	layout  atomic.Pointer[assign.Layout]
	fetcher *client.Fetcher
	group   *client.Group
	disk    state.Backend // the same as memory without a state directory
	memory  state.Backend
	workers []*worker
	process string // part of the transactional ids, see processID; protected by mu
	ids     topicIDs
	// failpoint is called at each step of a commit. Tests set it.
	failpoint func(step string)
	// These have the values of the constants with the same names, except in tests.
	formerTimeout, watchInterval time.Duration
	// repartition contains the internal topics whose processed records are deleted.
	repartition map[string]bool
	// tombstones is the time in milliseconds for which each changelog keeps the deletion of a key.
	tombstones map[string]int64
	// closers close what connect has opened. disconnect calls the last one first.
	closers []func() error

	// queries answers interactive queries. It is nil unless the App runs.
	queries atomic.Pointer[queries]
	// queryAddress is the address at which other processes reach the query endpoint, "" without one.
	queryAddress string

	alive     atomic.Pointer[liveness.Listener] // nil without a liveness port
	peers     *peers
	replacing sync.Once // removes the former member of the state directory

	globals  *globals // nil if the plan has no global tables
	standbys *standbys
	sinks    sinks
	paused   atomic.Bool
	progress sync.Map // plan.Progress by sub-topology
	fatal    chan error
	stopping atomic.Bool

	// assignedBy is the layout of the last assignment. Only the goroutine of the group membership uses it.
	assignedBy *assign.Layout
	watched    watched
	beginnings plantopic.Beginnings // set before the tasks run

	mu    sync.Mutex
	noted map[string]*noted   // see seldom
	owned map[plan.TaskID]int // the tasks of this process with their workers
	keys  map[string]*keyWatch
	// waiting is the number of tasks that wait for free space on the disk.
	waiting int
	asked   uint64 // number of assignments that this process has requested
}

// New returns an App for a plan from topology.Topology.Build. It reports all mistakes in cfg and does not connect yet.
func New(compiled *plan.Plan, cfg Config) (*App, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	p := plan.Open(compiled)
	if len(p.SubTopologies) == 0 {
		return nil, errors.New("stream: the plan is empty: the topology reads no topic")
	}
	m, err := newMetrics(cfg.Metrics, cfg.AppID)
	if err != nil {
		return nil, err
	}
	return &App{
		plan: withRedrives(p, cfg.AppID), cfg: cfg, log: cfg.Logger.With().Str("app", cfg.AppID).Logger(), metrics: m,
		status: lifecycle{onState: cfg.OnState, onError: cfg.OnError},
		fatal:  make(chan error, 1), owned: make(map[plan.TaskID]int), keys: make(map[string]*keyWatch), noted: make(map[string]*noted),
		repartition: make(map[string]bool), tombstones: make(map[string]int64), failpoint: func(string) {},
		formerTimeout: formerTimeout, watchInterval: watchInterval,
		flow:    flow{operators: make(map[operatorID]*operatorFlow), sampled: make(map[string]*sampling)},
		watched: watched{missing: make(map[string]int), globals: make(map[string]int)},
	}, nil
}

// Run runs the App until ctx ends. Then it commits, leaves the group and returns nil. After an error, records that were
// not committed are processed again at the next start.
func (a *App) Run(ctx context.Context) error {
	if !a.ran.CompareAndSwap(false, true) {
		return ErrRunAgain
	}
	err := a.run(ctx)
	if err != nil && errors.Is(err, context.Canceled) && ctx.Err() != nil {
		err = nil // ctx has ended during the start
	}
	if a.cfg.Metrics != nil {
		a.cfg.Metrics.Unregister(a.metrics.registry) // another App can use the same AppID now
	}
	if err != nil {
		err = fmt.Errorf("stream: app %q: %w", a.cfg.AppID, err)
		if errors.Is(err, client.ErrNotAuthorized) {
			err = fmt.Errorf("%w: `leat topology acls` prints the permissions that the app needs", err)
		}
		a.status.report(err)
		a.status.set(Failed)
		a.log.Error().Err(err).Msg("the app has failed")
		return err
	}
	a.status.set(Stopped)
	a.log.Info().Msg("the app has stopped")
	return nil
}

func (a *App) run(ctx context.Context) (err error) {
	a.status.set(Rebalancing)
	defer func() { err = errors.Join(err, a.disconnect()) }()
	if err := a.connect(ctx); err != nil {
		return err
	}
	defer a.startGuests()()
	stopSinks := a.startSinks()
	var wait sync.WaitGroup
	for _, w := range a.workers {
		wait.Go(w.run)
	}
	groupCtx, leave := context.WithCancel(context.Background())
	defer leave()
	membership := make(chan error, 1)
	go func() { membership <- a.group.Run(groupCtx) }()
	background, stopBackground := context.WithCancel(context.Background())
	wait.Go(func() { a.purge(background) })
	wait.Go(func() { a.measureLag(background) })
	wait.Go(func() { a.measureProgress(background) })
	wait.Go(func() { a.watch(background) })

	left := false
	select {
	case <-ctx.Done():
	case err = <-a.fatal:
	case err = <-membership:
		left = true
	}
	a.status.set(Stopping)
	a.stopping.Store(true)
	stopBackground()
	// The process stays in the group while the workers make their last commit.
	for _, w := range a.workers {
		w.stop()
	}
	wait.Wait()
	stopSinks()
	for _, w := range a.workers {
		err = errors.Join(err, w.stopError)
	}
	leave()
	if !left {
		<-membership
	}
	a.leaveGroup()
	return err
}

// leaveGroup leaves the group, so that other processes get the tasks without a delay.
func (a *App) leaveGroup() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if err := a.group.Leave(ctx); err != nil {
		a.log.Warn().Err(err).Msg("leaving the group failed; its tasks move after the session timeout")
	}
}

// fail stops the App with err. Only the first error counts.
func (a *App) fail(err error) {
	select {
	case a.fatal <- err:
	default:
	}
}

// connect connects to the cluster, creates the internal topics and opens what the workers need.
func (a *App) connect(ctx context.Context) (err error) {
	if a.client, err = newClient(a.cfg); err != nil {
		return err
	}
	a.atEnd(a.client.Close)
	for _, step := range []func(context.Context) error{
		a.client.Reach, a.checkTransactions, a.prepareTopics, a.lookUpIDs, a.openBackends, a.openGlobals, a.identify,
		a.listenForQueries, a.listenForPeers,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	// Aborted records are never input. Changelogs can have some even with AtLeastOnce, if the guarantee was another one before.
	a.fetcher = a.client.NewFetcher(client.FetcherConfig{
		BufferBytes: a.cfg.BufferBytes, ReadCommitted: true, AwaitTopics: true, Moved: a.lostRecords,
	})
	a.atEnd(a.fetcher.Close)
	if err := a.openSinks(); err != nil {
		return err
	}
	a.standbys = newStandbys(a)
	a.atEnd(a.standbys.close)
	others, err := status.NewClient(a.cfg.queryCredentials(), a.log)
	if err != nil {
		return err
	}
	a.queries.Store(newQueries(a, others))
	a.atEnd(func() { a.queries.Swap(nil).client.Close() })
	a.group = a.newGroup()
	a.peers = newPeers(a)
	a.atEnd(a.peers.close)
	for i := range a.cfg.Workers {
		w, err := newWorker(ctx, a, i)
		if err != nil {
			return err
		}
		a.atEnd(w.abandon)
		a.mu.Lock()
		a.workers = append(a.workers, w)
		a.mu.Unlock()
	}
	a.client.Outlast() // The addresses are right, so any broker that does not answer from now on will return.
	return nil
}

// atEnd makes disconnect call a function.
func (a *App) atEnd(end func()) {
	a.closers = append(a.closers, func() error { end(); return nil })
}

func newClient(cfg Config) (*client.Client, error) { return client.New(cfg.client()) }

func (c *Config) client() client.Config {
	return client.Config{
		Bootstrap: c.Bootstrap, Dialer: c.Dialer, TLS: c.TLS, SASL: c.SASL,
		ClientID: c.AppID, Logger: c.Logger.With().Str("app", c.AppID).Logger(), RetryTimeout: c.StartTimeout,
	}
}

// checkTransactions returns an error if the cluster does not support the guarantee.
func (a *App) checkTransactions(ctx context.Context) error {
	if a.cfg.Guarantee != ExactlyOnce {
		return nil
	}
	version, err := a.client.TransactionVersion(ctx)
	if errors.Is(err, client.ErrNoTransactions) {
		return fmt.Errorf("Config.Guarantee is ExactlyOnce, which needs transactions: %w at %v: set Guarantee to AtLeastOnce, or use a cluster that supports them",
			err, a.cfg.Bootstrap)
	}
	a.log.Info().Int16("transaction_version", version).Msg("commits are transactions")
	return err
}

func (a *App) openBackends(context.Context) error {
	a.memory = memory.New()
	a.closers = append(a.closers, a.memory.Close)
	switch {
	case a.cfg.Stores != nil:
		a.disk = a.cfg.Stores
	case a.cfg.StateDir != "":
		disk, err := badger.New(badger.Config{Dir: a.cfg.StateDir, BufferBytes: a.cfg.WriteBufferBytes, Logger: a.log})
		if err != nil {
			return err
		}
		a.disk = disk
		a.closers = append(a.closers, disk.Close)
	default:
		a.disk = a.memory
	}
	return nil
}

// backend returns the backend of a store.
func (a *App) backend(spec state.Spec) state.Backend {
	if spec.InMemory {
		return a.memory
	}
	return a.disk
}

// disconnect closes what connect has opened. The workers and the membership have ended.
func (a *App) disconnect() error {
	var failed []error
	for _, end := range slices.Backward(a.closers) {
		failed = append(failed, end())
	}
	return errors.Join(failed...)
}
