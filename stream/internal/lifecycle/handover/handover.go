// Package handover is a process's part in a deploy. Package transition makes the decisions, and this package connects it
// to the process.
//
// A process whose program isn't the recorded one is a candidate. It prepares while the previous version serves: it
// rebuilds stores, restores its future tasks' state and repeats the checks that could refuse the deploy. It then reports
// ready, so that a rolling update goes on to stop an old process. As soon as the prepared candidates have the majority,
// one of them deploys. An old process whose stop has tipped the balance stays until it has handed over its tasks.
//
// The other old processes are then superseded. They stay alive without tasks, because an orchestrator would only
// restart them.
package handover

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/health/appstate"
	"github.com/leatlog/leat/stream/internal/health/monitor"
	"github.com/leatlog/leat/stream/internal/lifecycle/cutover"
	"github.com/leatlog/leat/stream/internal/lifecycle/drain"
	"github.com/leatlog/leat/stream/internal/lifecycle/rescale"
	"github.com/leatlog/leat/stream/internal/lifecycle/startup"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/process/member"
	"github.com/leatlog/leat/stream/report"
)

const (
	// stepInterval is how often a process looks at the record during an operation, when the app's output is paused.
	stepInterval = 10 * time.Millisecond
	// slowStepInterval applies once a census is older than slowAfter, as when a stopped app waits for a whole rebuild.
	slowStepInterval, slowAfter = 250 * time.Millisecond, 2 * time.Second
	// retryInterval is the pause after a request has failed.
	retryInterval = time.Second
	// censusWait limits how long a rebalance in progress can delay a stop.
	censusWait = 3 * time.Second
	// canaryGrace is [transition.Participant.Grace]. It covers Kubernetes's first two restarts of a container.
	canaryGrace = 20 * time.Second
	// restFactor makes candidates wait this many times as long as an abandoned deploy has taken, before they try again.
	restFactor = 4
)

// Config configures a [Handover].
type Config struct {
	Monitor  *monitor.Monitor
	Member   *member.Member
	Deployer *startup.Deployer
	Drain    *drain.Drain
	// Rebuild is nil unless the process rebuilds stores.
	Rebuild *cutover.Supervisor
	// Rescale is nil unless the process has started in order to rescale the app.
	Rescale *rescale.Candidate
	// IsRebuildFailing reports whether a task in the process's share of the rebuild is failing.
	IsRebuildFailing func() bool
	// AreWarm reports whether the process's standbys have nearly caught up.
	AreWarm func() bool
	// CheckpointStandbys makes the standbys write out their rows now, instead of during the pause.
	CheckpointStandbys func(context.Context)
	// SetTargets tells the process's tasks how far they must read in a drain.
	SetTargets func(plan.Offsets)
	// CheckTopics returns an error if a topic that can't be recomputed has been lost.
	CheckTopics func(context.Context) error
	// Finish does the work that a rescale or an interrupted command has left after its commit.
	Finish func(context.Context) error

	// DrainTimeout limits a drain. If the deploy can do without it, the drain also ends after DrainPatience without progress.
	DrainTimeout, DrainPatience time.Duration
	// OrderDelay and CommitInterval are documented in stream.Config.
	OrderDelay, CommitInterval time.Duration
	// Patience is [transition.Participant.Patience].
	Patience time.Duration
	// SessionTimeout is how long superseded processes wait before they try to take back an app that nobody serves.
	SessionTimeout time.Duration
	// Notice is how long a superseded process reports unready before it ends by itself. Meanwhile, load balancers stop
	// sending it requests.
	Notice time.Duration
}

// Handover follows the censuses of one process.
type Handover struct {
	cfg         Config
	log         zerolog.Logger
	host        *host
	participant transition.Participant

	// last is the last view that Run has seen.
	last member.View
	// deployBegan is when the process first saw the current deploy, and lastServed when it last knew of a serving process.
	deployBegan, lastServed time.Time
	// stopPreparing is nil unless the process is running prepare.
	stopPreparing func()
	// hasMetPredecessor is set once the process has been a candidate beside a serving process.
	hasMetPredecessor atomic.Bool
}

// New returns a Handover.
func New(cfg Config) *Handover {
	h := &Handover{cfg: cfg, log: cfg.Monitor.Log, host: &host{cfg: cfg}}
	h.participant = transition.Participant{Log: cfg.Deployer.Lifecycle(), Host: h.host, Patience: cfg.Patience, Grace: canaryGrace}
	return h
}

// Run takes part in the app's operations until ctx ends. It returns an error if the process can't go on.
func (h *Handover) Run(ctx context.Context) error {
	defer h.endPreparation()
	seenAt := time.Now()
	for {
		view, changed := h.cfg.Member.View()
		if view != h.last {
			seenAt = time.Now()
			if err := h.observe(ctx, view); err != nil {
				return err
			}
		}
		if err := h.step(ctx, view); err != nil {
			return err
		}
		var due <-chan time.Time
		switch {
		case view.Census.IsChanging() && time.Since(seenAt) < slowAfter:
			due = time.After(stepInterval)
		case view.Census.IsChanging(), view.Census.Serving == 0:
			due = time.After(slowStepInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-due:
		}
	}
}

func (h *Handover) step(ctx context.Context, view member.View) error {
	hasJoined := view != member.View{}
	isOutdated := !view.IsServing() && view.Self.Status != h.cfg.Member.Status()
	if !hasJoined || isOutdated {
		return nil
	}
	if isSuperseded(view) && view.Census.Serving == 0 && time.Since(h.lastServed) > h.cfg.SessionTimeout {
		h.log.Warn().Msg("the version that took over has no process left, so this process tries to take the app back")
		h.cfg.Member.ChangeStatus(transition.Admitted, transition.Preparing)
		return nil
	}
	isSuccessor := view.Census.Successor == view.Self.Process
	if isSuccessor && h.host.drainBegan.IsZero() { // a restarted process inherits its deploy without a call of BeginDeploy
		h.host.beginAttempt()
	}
	err := h.participant.Step(ctx, view.Self, view.Census)
	switch {
	case err == nil, ctx.Err() != nil:
	case isSuccessor && h.canPostponeRescale(view, err):
		h.withdraw("the next version can't take over yet: " + err.Error())
	case isSuccessor && !errors.Is(err, plan.ErrTemporary):
		return err
	default: // another process's deploy is no reason for this one to end
		h.log.Warn().Err(err).Msg("could not follow a deploy; trying again")
		pause.For(ctx, retryInterval)
	}
	return nil
}

// canPostponeRescale reports whether a candidate can prepare again after its handover has failed, for example because a dead
// letter has arrived since its last check.
func (h *Handover) canPostponeRescale(view member.View, failure error) bool {
	_, isRefused := errors.AsType[*report.PlanError](failure)
	return h.cfg.Deployer.IsRescaling() && !isRefused && !view.IsServing() && view.Census.Serving > 0
}

func isSuperseded(v member.View) bool { return v.Self.IsSuperseded(v.Census.Program) }

// observe reacts to a new census.
func (h *Handover) observe(ctx context.Context, view member.View) error {
	before := h.last
	h.last = view
	census := view.Census
	if before.Census.Serving > 0 {
		h.lastServed = time.Now()
	}
	if before.Census.Phase == transition.Steady || before.Census.Phase == transition.Pause {
		h.deployBegan = time.Now()
	}
	wasAbandoned := before.Census.Phase.IsUncommitted() && census.Phase == transition.Steady && census.Program == before.Census.Program
	if census.Phase == transition.Pause && before.Census.Phase != transition.Pause {
		h.log.Info().Msg("a save is pausing the app while it copies the last changes")
	}
	if before.Census.Phase == transition.Pause { // a save never commits
		wasAbandoned = false
	}
	if before.Census.IsRehearsal { // it always ends without a commit, and only its owner knows why
		wasAbandoned = wasAbandoned && before.Census.Successor == view.Self.Process && h.cfg.Member.Status() == transition.Rehearsing
	}
	switch {
	case view.Self.IsCandidate(census.Program):
		h.observeAsCandidate(ctx, view, wasAbandoned)
	case view.IsServing():
		h.endPreparation()
		h.cfg.Monitor.SetDeployWait("")
		if wasAbandoned {
			h.log.Warn().Msg("a change to the app was refused or abandoned; this version continues")
			h.cfg.Monitor.Report(errors.New("a change to the app was refused or abandoned, so this version continues: the other version's log has the reason"))
		}
	case isSuperseded(view) && !isSuperseded(before):
		h.log.Info().Msg("another version has taken over the app; this process has no tasks, and can be stopped")
		h.cfg.Monitor.SetDeployWait("another version has taken over the app, but a superseded process is still running: finish the rollout, or stop that process")
		h.cfg.Monitor.SetWaitsForOthers(true)
	case isSuperseded(view) && census.Program != before.Census.Program:
		// This may be a rollback to this very program, but with rebuilt stores that only a new start can find.
		h.cfg.Monitor.SetState(appstate.Stopping)
		pause.For(ctx, h.cfg.Notice)
		return errors.New("the app has changed again since another version took over from this process: start the process again, or remove it")
	}
	return nil
}

func (h *Handover) observeAsCandidate(ctx context.Context, view member.View, wasAbandoned bool) {
	if view.Census.Serving > 0 {
		h.hasMetPredecessor.Store(true)
	}
	switch {
	case wasAbandoned:
		h.endPreparation()
		rest := restFactor * min(time.Since(h.deployBegan), h.cfg.Patience)
		reason := "the handover was abandoned before its commit, so the previous version continues; the next version will try again after " +
			time.Now().Add(rest).UTC().Format(time.RFC3339)
		h.withdraw(reason)
		h.beginPreparation(ctx, rest)
	case h.stopPreparing == nil:
		h.beginPreparation(ctx, 0)
	case view.Self.Status != transition.Prepared:
		h.cfg.Monitor.SetWaitsForOthers(false)
	case view.Census.Successor == "" && !h.cfg.Monitor.WaitsForOthers():
		// This makes the process ready. With a majority, it stays unready until the commit, so that no further old process
		// is stopped while the deploy can still be refused.
		h.log.Info().Int("prepared", view.Census.Prepared).Int("serving", view.Census.Staying).Msg(monitor.WaitingMessage)
		h.cfg.Monitor.SetWaitsForOthers(true)
	}
}

func (h *Handover) beginPreparation(ctx context.Context, after time.Duration) {
	h.stopPreparing = background.Go(ctx, func(ctx context.Context) {
		if err := h.prepare(ctx, after); err != nil && ctx.Err() == nil {
			h.cfg.Monitor.Fail(err)
		}
	})
}

func (h *Handover) endPreparation() {
	if h.stopPreparing != nil {
		h.stopPreparing()
		h.stopPreparing = nil
	}
}

// HasMetPredecessor reports whether another version was still serving when this process had joined the group.
func (h *Handover) HasMetPredecessor() bool { return h.hasMetPredecessor.Load() }

// BeforeStop tells the group that this process is stopping. If that gives some candidates the majority, it waits until
// the process has handed over its tasks, or until ctx ends. It reports whether the process is still serving. Run must be
// running.
func (h *Handover) BeforeStop(ctx context.Context) (isServing bool) {
	m := h.cfg.Member
	m.BeginStop()
	// A candidate may have reported ready, and so caused this stop, because of a census that hasn't arrived here yet.
	soon, cancel := context.WithTimeout(ctx, censusWait)
	defer cancel()
	m.AwaitCensus(soon)
	view, changed := m.View()
	if !view.IsServing() || view.Census.Prepared == 0 {
		return view.IsServing()
	}
	m.Reassign()
	for view.IsServing() && (view.Self.Status != transition.Stopping || view.Census.IsChanging()) {
		if !wake.Await(ctx, changed) {
			return false
		}
		view, changed = m.View()
	}
	return view.IsServing()
}
