package stream

import (
	"github.com/leatlog/leat/internal/app/status"
	"github.com/leatlog/leat/stream/internal/monitor"
)

// State is the state of an [App]. As text, it is the name of its constant in lower case.
type State = monitor.State

// The states. An App begins as Created. While it runs, it changes between Rebalancing, Restoring, Running and OutOfSpace.
// At the end it is Stopping and then Stopped, or Failed.
const (
	// Created means that Run was not called yet.
	Created = monitor.Created
	// Rebalancing means that the group is assigning the tasks. Tasks that do not move continue.
	Rebalancing = monitor.Rebalancing
	// Restoring means that some tasks wait for their stores. The others run.
	Restoring = monitor.Restoring
	// Running means that all tasks of this process run.
	Running = monitor.Running
	// Stopping means that the App makes its last commit.
	Stopping = monitor.Stopping
	// Stopped means that Run has returned without an error.
	Stopped = monitor.Stopped
	// Failed means that Run has returned an error.
	Failed = monitor.Failed
	// OutOfSpace means that tasks with state wait for space on the disk (see Config.StateDir). The others run.
	OutOfSpace = monitor.OutOfSpace
)

// RestoreProgress is the progress of the restore of a Store of a Task. Restored and Total count changelog offsets. Restored is
// 0 at the beginning of the restore and equals Total at its end.
type RestoreProgress = monitor.RestoreProgress

// Health is the health of an App in this process: its State, its Problems, its Tasks with their lag and failures, its Standbys
// and Sinks, MissingTopics and the LastError. The query port serves it as JSON at /health.
type Health = monitor.Health

// The parts of a [Health].
type (
	HealthError   = monitor.HealthError
	TaskHealth    = monitor.TaskHealth
	FailureHealth = monitor.FailureHealth
	InputHealth   = monitor.InputHealth
	RestoreHealth = monitor.RestoreHealth
	StandbyHealth = monitor.StandbyHealth
	StandbyStore  = monitor.StandbyStore
	SinkHealth    = monitor.SinkHealth
)

// Problem is something in an App that needs attention, such as dead letters, late records or a sink that cannot write. Title
// describes the problem, and Next the remedy. docs/operations/apps.md lists the values of Kind, and when each problem ends.
type Problem = status.Problem

// Replay is the progress of a process with a backlog. Total and Left count offsets. SecondsLeft is an estimate, and 0 while the
// lag does not shrink.
type Replay = status.Replay

// State returns the present state.
func (a *App) State() State { return a.monitor.State() }

// Health returns the current health of the App in this process.
func (a *App) Health() Health { return a.monitor.Health() }

// addHealth adds what the monitor does not know.
func (a *App) addHealth(h *Health) {
	h.Paused = a.Paused()
	p := a.process.Load()
	if p == nil {
		return
	}
	h.MissingTopics, h.Sinks = p.topics.Missing(), p.sinks.Health()
	h.Standbys, _ = p.standbys.Following()
	for _, r := range p.runners {
		if id, stuck := r.Stuck(); stuck {
			for i := range h.Tasks {
				h.Tasks[i].Stuck = h.Tasks[i].Stuck || h.Tasks[i].Task == id.String()
			}
		}
	}
}
