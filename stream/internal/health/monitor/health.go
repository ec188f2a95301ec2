package monitor

import (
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
	t := report.TaskHealth{Task: id.String(), Failure: m.failures[id]}
	r := m.running[id]
	t.Stuck = slices.ContainsFunc(m.stalls, func(s symptom.Stall) bool { return s.Task == id && s.Place == symptom.InTask })
	for _, store := range slices.Sorted(maps.Keys(m.restores[id])) {
		t.Restores = append(t.Restores, m.restores[id][store])
	}
	m.mu.RUnlock()
	if r != nil {
		t.Running = true
		t.AsOf = r.AsOf()
		t.Inputs = r.inputs()
		standing, _ := r.lastStanding()
		t.WaitsFor = standing.Awaits
		t.Correcting = standing.Correcting
		t.Rereading = standing.Rereading
	}
	for _, in := range t.Inputs {
		t.Lag += in.Lag
	}
	return t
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
