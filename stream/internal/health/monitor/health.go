package monitor

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/health/symptom"
	"github.com/leatlog/leat/stream/report"
)

// Health returns the present health.
func (m *Monitor) Health() report.Health {
	m.mu.RLock()
	h := report.Health{App: m.cfg.App, State: m.state, CatchUp: m.catchUp.current(), WaitsForOthers: m.waits, LastError: m.lastError, Tasks: []report.TaskHealth{}}
	m.mu.RUnlock()
	for _, id := range m.Owned() {
		h.Tasks = append(h.Tasks, m.taskHealth(id))
	}
	if m.cfg.AddHealth != nil {
		m.cfg.AddHealth(&h)
	}
	h.Problems = m.problems(time.Now(), &h)
	return h
}

func (m *Monitor) taskHealth(id plan.TaskID) report.TaskHealth {
	m.mu.RLock()
	t := report.TaskHealth{Task: id.String(), Failure: m.failures[id], Restores: m.restoresOf(id)}
	r := m.running[id]
	t.Stuck = slices.ContainsFunc(m.stalls, func(s symptom.Stall) bool { return s.Task == id && s.Place == symptom.InTask })
	m.mu.RUnlock()
	if r != nil {
		t.Running = true
		t.AsOf = r.AsOf()
		t.Inputs = r.inputs()
		standing, _ := r.lastStanding()
		t.WaitsFor = standing.Awaits
		t.WaitingLookup = standing.Lookup
		t.Correcting = standing.Correcting
		t.Rereading = standing.Rereading
	}
	for _, in := range t.Inputs {
		t.Lag += in.Lag
	}
	return t
}

// restoresOf returns the progress of a task's restores, sorted by store. The caller must hold m.mu.
func (m *Monitor) restoresOf(id plan.TaskID) []report.RestoreProgress {
	return slices.SortedFunc(maps.Values(m.restores[id]), func(a, b report.RestoreProgress) int { return cmp.Compare(a.Store, b.Store) })
}

// RestoredOffsets returns the number of changelog offsets that the restores in progress have applied.
func (m *Monitor) RestoredOffsets() (sum int64) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, stores := range m.restores {
		for _, restore := range stores {
			sum += restore.Restored
		}
	}
	return sum
}
