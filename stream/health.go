package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/engine/symptom"
	"github.com/leatlog/leat/stream/internal/monitor"
	"github.com/leatlog/leat/stream/internal/pause"
	"github.com/leatlog/leat/stream/report"
)

// State is the state of an [App]. As text, it is the name of its constant in lower case.
type State = report.State

// The states. An App begins as Created. While it runs, it changes between Rebalancing, Restoring, Running and OutOfSpace.
// At the end it is Stopping and then Stopped, or Failed.
const (
	// Created means that Run was not called yet.
	Created = report.Created
	// Rebalancing means that the group is assigning the tasks. Tasks that do not move continue.
	Rebalancing = report.Rebalancing
	// Restoring means that some tasks wait for their stores. The others run.
	Restoring = report.Restoring
	// Running means that all tasks of this process run.
	Running = report.Running
	// Stopping means that the App finishes the records in flight and makes its last commit.
	Stopping = report.Stopping
	// Stopped means that Run has returned without an error.
	Stopped = report.Stopped
	// Failed means that Run has returned an error.
	Failed = report.Failed
	// OutOfSpace means that tasks with state wait for space on the disk (see Config.StateDir). The others run.
	OutOfSpace = report.OutOfSpace
)

// Health is the health of an [App] in this process. The query port serves it as JSON at /health. Package [report] has its parts.
type Health struct {
	App   string `json:"app"`
	State State  `json:"state"`
	// Problems are what needs attention in this process, the most urgent first. The metric leat_stream_problem, the console
	// and the command leat show the same list. Only the process with the first task reports dead letters.
	Problems []report.Problem `json:"problems"`
	// CatchUp is the progress with a backlog that has lasted for some seconds, or nil.
	CatchUp *report.CatchUp `json:"catch_up,omitempty"`
	// Rebuild is the progress of the rebuild in which this process takes part, or nil.
	Rebuild *report.Rebuild `json:"rebuild,omitempty"`
	// WaitsForOthers reports whether the process gets no tasks until the processes of another version of the program have left.
	WaitsForOthers bool `json:"waits_for_others,omitempty"`
	// Paused reports whether [App.Pause] stops the tasks.
	Paused bool `json:"paused"`
	// MissingTopics are deleted topics that the App reads or writes.
	MissingTopics []string `json:"missing_topics,omitempty"`
	// Tasks are the tasks of this process, in order.
	Tasks []report.TaskHealth `json:"tasks"`
	// Standbys are the copies of the state of other tasks in this process, in order.
	Standbys []report.StandbyHealth `json:"standbys,omitempty"`
	// Sources are the sources that run in this process. One process runs all of an app's sources.
	Sources []report.SourceHealth `json:"sources,omitempty"`
	// Sinks are the partitions that this process writes to the targets of topology.Stream.ToSink, in order.
	Sinks []report.SinkHealth `json:"sinks,omitempty"`
	// LastError is the last error that was passed to Config.OnError, nil if there was none. The App may have recovered from it.
	LastError *report.HealthError `json:"last_error,omitempty"`
}

// State returns the present state.
func (a *App) State() State { return a.monitor.State() }

// Health returns the current health of the App in this process. While the process rebuilds stores, that includes the
// rebuild's problems and progress.
func (a *App) Health() Health {
	h := Health(a.monitor.Health())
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

// Live returns an error if only a restart of the process can help, which is when Run has failed. Use it for a liveness probe. Lag, problems
// and an outage of the cluster are no reason: the App recovers from these by itself, and a restart would only add a restore.
func (a *App) Live() error {
	if a.State() == Failed {
		return errors.New("stream: the app has failed")
	}
	return nil
}

// Ready returns nil once the process has started, so that a rolling deploy can replace the next one. Use it for a readiness probe.
//
// A process has started when all of its tasks run, or when it waits for the processes of another version to leave. These leave only if
// the deploy continues. It then stays ready until it stops, also during rebalances, which concern all processes at once.
// A process that has to rebuild stores begins to wait only when the rebuild has nearly caught up.
func (a *App) Ready() error {
	if a.runningRebuild() != nil && !a.monitor.WasReady() {
		return errors.New("stream: the app is not ready: it is rebuilding stores")
	}
	if state := a.State(); !a.monitor.WasReady() || state == Stopping || state == Stopped || state == Failed {
		return fmt.Errorf("stream: the app is not ready: its state is %s", state)
	}
	return nil
}

// publishStuckDeploy tells the tools if this process has waited too long for another version to stop. They can't ask
// the process, because it isn't in the group. The note expires by itself when it is no longer repeated.
func (a *App) publishStuckDeploy(ctx context.Context, p *process) {
	for pause.For(ctx, plantopic.StallInterval) {
		h := a.monitor.Health()
		i := slices.IndexFunc(h.Problems, func(p report.Problem) bool { return p.Kind == status.StuckProcess && !p.Ending })
		if !h.WaitsForOthers || i < 0 {
			continue
		}
		stalls := []plantopic.Stall{{AwaitsOthers: true, Detail: h.Problems[i].Detail}}
		if err := plantopic.WriteStalls(ctx, p.client, a.cfg.AppID, stalls, a.cfg.tuning.Now()); err != nil && ctx.Err() == nil {
			a.monitor.Seldom("stuck deploy", func(int) {
				a.monitor.Log.Warn().Err(err).Msg("writing to the plan topic failed, so `leat app describe` won't show that the deploy is stuck")
			})
		}
	}
}

// addHealth adds what the monitor does not know.
func (a *App) addHealth(h *monitor.Health) {
	h.Paused = a.isPaused()
	if s := a.rebuildStanding.Load(); s != nil {
		h.Rebuild = new(s.Report)
		h.CatchUp = nil // it would include the records beyond the cut
	}
	p := a.process.Load()
	if p == nil {
		return
	}
	h.MissingTopics = p.topics.Missing()
	h.Sources = p.sources.Health()
	h.Sinks = p.sinks.Health()
	h.Standbys, _ = p.standbys.Following()
}

// addWork adds the work that the monitor does not know.
func (a *App) addWork(work *symptom.Process) {
	work.Paused = a.isPaused()
	work.Resting = work.Resting || work.Paused
	p := a.process.Load()
	if p == nil {
		return
	}
	if p.rebuild != nil && p.rebuild.caughtUp.Err() == nil {
		work.Joining = false // the process hasn't asked to join yet
	}
	if s := a.rebuildStanding.Load(); s != nil {
		work.Offsets.Topics = s.UpToCut(work.Offsets.Topics)
	}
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
