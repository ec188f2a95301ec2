package member

import (
	"context"

	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// View is a census, and what this process had said about itself for that census.
type View struct {
	Self   transition.Member
	Census transition.Census
}

// IsServing reports whether the process belongs to the app's current generation.
func (v View) IsServing() bool { return v.Self.Program != "" && v.Self.Program == v.Census.Program }

// View returns the last census that this process has applied, or the zero value before the first one. changed is closed
// when there is a newer one.
func (m *Member) View() (v View, changed <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.view, m.viewChanged
}

// publish makes an applied census visible, and reports whether [Member.ReassignBefore] has asked for a newer one.
func (m *Member) publish(census transition.Census) (isOutdated bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.view = View{Self: m.joinedAs, Census: census}
	if m.view.IsServing() && m.status != transition.Stopping {
		m.status = transition.Admitted
	}
	close(m.viewChanged)
	m.viewChanged = make(chan struct{})
	isOutdated = census.Revision < m.wanted
	m.isJoining = false
	m.wanted = 0
	return isOutdated
}

// ReassignBefore requests a census unless the last one, or the one in progress, knows of a revision. All members notice
// a new revision at about the same time, and one rebalance is enough for all of them.
func (m *Member) ReassignBefore(revision int64) {
	m.mu.Lock()
	m.wanted = revision
	isNeeded := !m.isJoining && m.view.Census.Revision != revision
	m.mu.Unlock()
	if isNeeded {
		m.Reassign()
	}
}

// AwaitCensus waits until the process has applied the census that it has joined for, if any, or until ctx ends.
func (m *Member) AwaitCensus(ctx context.Context) {
	m.mu.Lock()
	isJoining := m.isJoining
	changed := m.viewChanged
	m.mu.Unlock()
	if !isJoining {
		return
	}
	wake.Await(ctx, changed)
}

// Status returns the status that the process will report at the next census.
func (m *Member) Status() transition.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.status
}

// ChangeStatus requests a census with another status, provided that the current one is from.
func (m *Member) ChangeStatus(from, to transition.Status) {
	m.mu.Lock()
	applies := m.status == from
	if applies {
		m.status = to
	}
	m.mu.Unlock()
	if applies {
		m.Reassign()
	}
}

// BeginStop makes the process count as stopping from the next census on. It doesn't request one.
func (m *Member) BeginStop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.status = transition.Stopping
}

// mayBeInherited reports whether an assignment may rest on what another process has said. A static member receives its
// predecessor's assignment without a rebalance, which is fine unless a deploy is involved.
func (m *Member) mayBeInherited(told assign.Told) bool {
	isFirst := !m.wasTold
	m.wasTold = true
	isDeploying := told.Census.Prepared > 0 || told.Census.IsChanging()
	return told.Program != m.cfg.Deployer.Program() || (isFirst && m.cfg.InstanceID != "" && isDeploying)
}
