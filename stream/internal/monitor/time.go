package monitor

import (
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/status"
	"github.com/leatlog/leat/internal/app/worker"
)

const (
	// longWait is the time after which the log mentions a task that waits for an input.
	longWait = 30 * time.Second
	// behindAfter is the age of uncommitted input from which a task does not keep up.
	behindAfter = 5 * time.Second
)

// OutOfOrder counts a record that an ordered task has got after its turn.
func (m *Monitor) OutOfOrder(topic string) {
	m.Metrics.outOfOrder.WithLabelValues(topic).Inc()
	m.incidents.note(time.Now(), status.OutOfOrder, topic, 1, nil)
}

// behind reports whether a task does not keep up with its input. A task that does not run is nil, and is behind.
func (r *RunningTask) behind(now time.Time) bool { return r == nil || now.Sub(r.AsOf()) >= behindAfter }

// noteWatermarks publishes the watermarks of the operators of a task.
func (r *RunningTask) noteWatermarks(t *worker.Task) {
	r.marking.Lock()
	defer r.marking.Unlock()
	r.watermarks = r.watermarks[:0]
	t.Operators.Watermarks(func(w plan.OperatorWatermark) { r.watermarks = append(r.watermarks, w) })
}

// addWatermarks adds the watermarks of all tasks of this process to the graph of the plan.
func (m *Monitor) addWatermarks(now time.Time, g *status.Graph) {
	operators := make(map[string]*status.Operator, len(g.Operators))
	for i := range g.Operators {
		operators[g.Operators[i].Name] = &g.Operators[i]
	}
	for _, id := range m.Owned() {
		var watermarks []plan.OperatorWatermark
		r := m.Task(id)
		behind := r.behind(now)
		if r != nil {
			r.marking.Lock()
			watermarks = append(watermarks, r.watermarks...)
			r.marking.Unlock()
			awaited, _ := r.waitsFor.Load().(string)
			behind = behind && awaited == "" // otherwise the cause is in front of the task
		} else { // it holds back all tasks behind it
			for _, s := range m.cfg.Plan.SubTopologies[id.SubTopology].Sources {
				if s.Timed {
					watermarks = append(watermarks, plan.OperatorWatermark{Operator: s.Operator, Time: plan.NoTime, Needed: true, Writer: -1})
				}
			}
		}
		for _, watermark := range watermarks {
			w := status.NewWatermark(watermark, id.Partition)
			w.Behind = behind
			operators[watermark.Operator].AddWatermark(w)
		}
	}
}

// noteWait publishes for which input a task waits.
func (m *Monitor) noteWait(t *worker.Task, r *RunningTask) {
	source, waited := t.Operators.Awaits()
	if source < 0 {
		r.waitsFor.Store("")
		return
	}
	topic := t.Sources[source].Topic
	if r.waitsFor.Store(topic); waited >= longWait {
		m.Seldom("wait "+topic, func(int) {
			m.Log.Warn().Stringer("task", t.ID).Str("topic", topic).Stringer("waited", waited).Msg("a task waits for earlier records of a topic; " +
				"look for a backlog, a failing task or an open transaction in front of it")
		})
	}
}
