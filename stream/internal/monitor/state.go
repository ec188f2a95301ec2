package monitor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/app/plan"
)

// State is the state of an app in this process. Package stream documents the values.
type State uint8

// The states.
const (
	Created State = iota
	Rebalancing
	Restoring
	Running
	Stopping
	Stopped
	Failed
	OutOfSpace
)

var stateNames = [...]string{"created", "rebalancing", "restoring", "running", "stopping", "stopped", "failed", "out-of-space"}

// String returns the name of the state in lower case.
func (s State) String() string {
	if int(s) < len(stateNames) {
		return stateNames[s]
	}
	return fmt.Sprintf("State(%d)", uint8(s))
}

// MarshalText implements [encoding.TextMarshaler] with the result of String.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (s *State) UnmarshalText(text []byte) error {
	i := slices.Index(stateNames[:], string(text))
	if i < 0 {
		return fmt.Errorf("stream: unknown state %q: use one of %s", text, strings.Join(stateNames[:], ", "))
	}
	*s = State(i)
	return nil
}

// RestoreProgress is the progress of the restore of a store.
type RestoreProgress struct {
	Task  plan.TaskID
	Store string
	// Restored and Total count changelog offsets. Restored is 0 at the beginning of the restore and equals Total at its end.
	Restored, Total int64
}

// State returns the present state.
func (m *Monitor) State() State {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.state
}

// update makes a change, derives the state from it and calls the listener.
func (m *Monitor) update(change func()) {
	m.listen.Lock()
	defer m.listen.Unlock()
	m.mu.Lock()
	from := m.state
	change()
	if m.state == Rebalancing || m.state == Restoring || m.state == Running || m.state == OutOfSpace {
		switch {
		case !m.assigned:
			m.state = Rebalancing
		case m.full:
			m.state = OutOfSpace
		case slices.ContainsFunc(m.owned, func(id plan.TaskID) bool { return m.running[id] == nil }):
			m.state = Restoring
		default:
			m.state = Running
		}
	}
	to := m.state
	m.mu.Unlock()
	if from != to && m.cfg.OnState != nil {
		m.cfg.OnState(from, to)
	}
}

// SetState sets the state at the start and at the end of the app. In between, the monitor derives it.
func (m *Monitor) SetState(to State) { m.update(func() { m.state = to }) }

// SetAssigned sets whether the group has settled.
func (m *Monitor) SetAssigned(assigned bool) { m.update(func() { m.assigned = assigned }) }

// SetOutOfSpace sets whether tasks wait for space on the disk.
func (m *Monitor) SetOutOfSpace(full bool) { m.update(func() { m.full = full }) }

// SetOwned sets the tasks of this process, in order. The monitor keeps the slice.
func (m *Monitor) SetOwned(tasks []plan.TaskID) {
	m.Metrics.tasks.Set(float64(len(tasks)))
	m.update(func() { m.owned = tasks })
}

// Owned returns the tasks of this process, in order. The slice does not change.
func (m *Monitor) Owned() []plan.TaskID {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.owned
}
