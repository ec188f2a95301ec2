package monitor

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/health/appstate"
	"github.com/leatlog/leat/stream/report"
)

// State returns the present state.
func (m *Monitor) State() report.State {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.state
}

// update runs change under the lock and recomputes the lifecycle state. If the state has changed, it calls
// Config.OnState.
func (m *Monitor) update(change func()) {
	m.listen.Lock()
	defer m.listen.Unlock()
	m.mu.Lock()
	from := m.state
	change()
	if m.state == appstate.Rebalancing || m.state == appstate.Restoring || m.state == appstate.Running || m.state == appstate.OutOfSpace {
		switch {
		case !m.assigned:
			m.state = appstate.Rebalancing
		case m.full:
			m.state = appstate.OutOfSpace
		case slices.ContainsFunc(m.owned, func(id plan.TaskID) bool { return m.running[id] == nil }):
			m.state = appstate.Restoring
		default:
			m.state = appstate.Running
		}
	}
	to := m.state
	m.started = m.started || m.waits || to == appstate.Running
	m.mu.Unlock()
	if from != to && m.cfg.OnState != nil {
		m.cfg.OnState(from, to)
	}
}

// SetState sets the state at the start and at the end of the app. In between, the monitor derives it.
func (m *Monitor) SetState(to report.State) { m.update(func() { m.state = to }) }

// SetAssigned sets whether the group has settled.
func (m *Monitor) SetAssigned(assigned bool) { m.update(func() { m.assigned = assigned }) }

// SetDeployWait records why a deploy leaves this process without tasks. The reason is "" if the process serves the app, or
// is simply busy with its preparations.
func (m *Monitor) SetDeployWait(reason string) { m.update(func() { m.deployWait = reason }) }

// SetWaitsForOthers records whether this process is ready although another version has the tasks.
func (m *Monitor) SetWaitsForOthers(waits bool) { m.update(func() { m.waits = waits }) }

// WaitsForOthers returns what was last passed to [Monitor.SetWaitsForOthers].
func (m *Monitor) WaitsForOthers() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.waits
}

// WasReady reports whether the process has ever been running, or waiting for another version to stop.
func (m *Monitor) WasReady() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.started
}

// SetOutOfSpace sets whether tasks wait for space on the disk.
func (m *Monitor) SetOutOfSpace(full bool) { m.update(func() { m.full = full }) }

// SetOwned sets the tasks of this process, in order. The monitor keeps the slice.
func (m *Monitor) SetOwned(tasks []plan.TaskID) {
	m.Metrics.Tasks.Set(float64(len(tasks)))
	m.update(func() { m.owned = tasks })
}

// OwnsFirstTask reports whether this process has the app's first task. That makes it the one process that does the chores which
// concern the whole app.
func (m *Monitor) OwnsFirstTask() bool { return slices.Contains(m.Owned(), plan.TaskID{}) }

// Owned returns the tasks of this process, in order. The slice does not change.
func (m *Monitor) Owned() []plan.TaskID {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.owned
}
