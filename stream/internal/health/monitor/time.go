package monitor

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// behindAfter is how old a task's uncommitted input must be for the task to count as lagging.
const behindAfter = 5 * time.Second

// OutOfOrder counts a record that reached an ordered task too late to be processed in order.
func (m *Monitor) OutOfOrder(topic string) {
	m.Metrics.OutOfOrder.WithLabelValues(topic).Inc()
	m.incidents.note(time.Now(), status.OutOfOrder, topic, 1, nil)
}

// behind reports whether the task is lagging. A nil task isn't running, so it counts as lagging.
func (r *RunningTask) behind(now time.Time) bool { return r == nil || now.Sub(r.AsOf()) >= behindAfter }

// noteWatermarks publishes the watermarks of the operators of a task.
func (r *RunningTask) noteWatermarks(t *worker.Task) {
	r.telling.Lock()
	defer r.telling.Unlock()
	r.watermarks = r.watermarks[:0]
	t.Operators.Watermarks(func(w plan.OperatorWatermark) { r.watermarks = append(r.watermarks, w) })
}

// isIdle reports whether all partitions upstream of an operator are idle. Only the task's worker may call it.
func (r *RunningTask) isIdle(operator string) bool {
	return slices.ContainsFunc(r.watermarks, func(w plan.OperatorWatermark) bool { return w.Operator == operator && w.Idle })
}

// addWatermarks adds the watermarks of all tasks of this process to the graph of the plan.
func (m *Monitor) addWatermarks(now time.Time, g *status.Graph) {
	for _, id := range m.Owned() {
		var watermarks []plan.OperatorWatermark
		r := m.Task(id)
		behind := r.behind(now)
		if r != nil {
			r.telling.Lock()
			watermarks = append(watermarks, r.watermarks...)
			behind = behind && r.standing.Awaits == "" // a task that is waiting for upstream isn't the cause of the delay
			r.telling.Unlock()
		} else { // a task that isn't running holds back all downstream tasks
			for _, s := range m.cfg.Plan.SubTopologies[id.SubTopology].Sources {
				if s.Timed {
					watermarks = append(watermarks, plan.OperatorWatermark{Operator: s.Operator, Time: plan.NoTime, Needed: true, Writer: -1})
				}
			}
		}
		for _, watermark := range watermarks {
			w := status.NewWatermark(watermark, id.Partition)
			w.Behind = behind
			g.Operator(watermark.Operator).AddWatermark(w)
		}
	}
}
