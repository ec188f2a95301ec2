package stream

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/stream/internal/health/appstate"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/health/symptom"
	"github.com/leatlog/leat/stream/report"
)

// State is an [App]'s lifecycle state. Its text form is in lower case, such as "running" or "out-of-space".
type State = report.State

// An App starts out as Created. While it runs, it moves between Rebalancing, Restoring, Running and OutOfSpace. It
// finishes as Stopping and then Stopped, or as Failed.
const (
	// Created means that Run hasn't been called yet.
	Created = appstate.Created
	// Rebalancing means that the group is assigning tasks. Tasks that don't move keep running.
	Rebalancing = appstate.Rebalancing
	// Restoring means that some tasks are waiting for their stores to be restored. The others keep running.
	Restoring = appstate.Restoring
	// Running means that all tasks in this process are running.
	Running = appstate.Running
	// Stopping means that the App is finishing the records in flight and making its final commit.
	Stopping = appstate.Stopping
	// Stopped means that Run has returned without an error.
	Stopped = appstate.Stopped
	// Failed means that Run has returned an error.
	Failed = appstate.Failed
	// OutOfSpace means that stateful tasks are waiting for disk space (see Config.StateDir). The others keep running.
	OutOfSpace = appstate.OutOfSpace
)

// Health is a snapshot of an [App]'s progress and problems in this process. The query port serves it as JSON at
// /health. See [report.Health] for the fields.
type Health = report.Health

// State returns the App's current lifecycle state.
func (a *App) State() State { return a.monitor.State() }

// Health returns the current health of the App in this process. While the process rebuilds stores, that includes the
// rebuild's problems and progress.
func (a *App) Health() Health {
	h := a.monitor.Health()
	if rebuild := a.runningRebuild(); rebuild != nil {
		inner := rebuild.Health()
		for _, p := range inner.Problems {
			p.Rebuild = inner.App
			h.Problems = append(h.Problems, p)
		}
		status.SortBySeverity(h.Problems)
		h.Rebuild = inner.Rebuild
	}
	return h
}

// AddCheck lets the code around an App report problems of its own, such as a spool directory that is nearly full. They
// appear in [App.Health], the console and the leat command, like the App's own problems. You can add a check at any time.
// The App calls it whenever it is asked for its health, so check must be quick and safe for concurrent use.
//
// Set each problem's Kind to one of those in docs/operations/problems.md, and describe it in Subject, Count and Detail.
// The App derives Severity, Title and Next from the kind. It reports a kind that it doesn't know as a warning.
func (a *App) AddCheck(check func() []report.Problem) { a.monitor.AddCheck(check) }

// Live returns an error if Run has failed, so that only a restart can help. Use it for a liveness probe. It ignores
// lag, reported problems and cluster outages, because restarting the process wouldn't fix them and would cost a
// restore.
func (a *App) Live() error {
	if a.State() == Failed {
		return errors.New("stream: the app has failed")
	}
	return nil
}

// Ready returns nil once the process has started, which tells a rolling deploy that it can replace the next process.
// Use it for a readiness probe.
//
// A process becomes ready when all its tasks are running. A new version's process also becomes ready when it is prepared
// to take over but its version doesn't have the majority yet, because the rollout would otherwise deadlock. It is prepared
// once it has nearly caught up with the stores that it has to rebuild or restore.
//
// The process then stays ready until it stops, even during rebalances, since those affect all processes at once. The
// exception is a waiting process that is no longer prepared, for example because its rebuild is failing. The rollout
// must not stop another old process then.
func (a *App) Ready() error {
	if a.runningRebuild() != nil && !a.monitor.WasReady() {
		return errors.New("stream: the app is not ready: it is rebuilding stores")
	}
	if state := a.State(); !a.monitor.WasReady() || state == Stopping || state == Stopped || state == Failed {
		return fmt.Errorf("stream: the app is not ready: its state is %s", state)
	}
	if p := a.process.Load(); p != nil && !a.monitor.WaitsForOthers() && !p.Startup.IsSettled() {
		return errors.New("stream: the app is not ready: it has to prepare its handover again")
	}
	return nil
}

// addHealth fills in the fields of h that the monitor doesn't track itself.
func (a *App) addHealth(h *report.Health) {
	h.Paused = a.isPaused()
	if s := a.rebuildStanding.Load(); s != nil {
		h.Rebuild = new(s.Report)
	}
	p := a.process.Load()
	if p == nil {
		return
	}
	h.MissingTopics = p.Watcher.Missing()
	h.Sources = p.sources.Health()
	h.Sinks = p.sinks.Health()
	h.Standbys, _ = p.standbys.Following()
}

// addWork fills in the fields of work that the monitor doesn't track itself, for stall detection.
func (a *App) addWork(work *symptom.Process) {
	work.Paused = a.isPaused()
	work.Resting = work.Resting || work.Paused
	p := a.process.Load()
	if p == nil {
		return
	}
	view, _ := p.member.View()
	isRestoring := view.Census.Serving > 0 && !view.IsServing() && !p.standbys.AreWarm()
	if isRestoring || (p.Deployer.IsRebuilding() && !p.rebuild.supervisor.IsClose()) {
		work.Joining = false // the process doesn't want any tasks yet
	}
	if p.Deployer.IsRescaling() && (isRestoring || p.rescale.Remaining() > 0) { // however long the copy takes, it is no stall
		work.Joining = false
		work.DeployWait = ""
	}
	if s := a.rebuildStanding.Load(); s != nil {
		work.Offsets.Topics = s.UpToCut(work.Offsets.Topics)
	}
	work.InputMayWait = work.InputMayWait || p.placement.AwaitsLongScan()
	work.Sinks = p.sinks.Health()
	for _, r := range p.runners {
		id, trace := r.Busy()
		for i := range work.Tasks {
			if trace != nil && work.Tasks[i].ID == id {
				work.Tasks[i].Trace = trace
			}
		}
	}
}
