package task

import "github.com/leatlog/leat/internal/engine/plan"

// Watermarks calls tell with the watermarks of the operators, see [plan.Observable]. It is for people, and no result depends
// on it.
func (t *Task) Watermarks(tell func(plan.OperatorWatermark)) {
	operators := t.Observable()
	if operators == nil {
		return
	}
	operators.Watermarks(func(w plan.OperatorWatermark) {
		if w.Time == plan.NoTime && !(w.Needed && t.follows) {
			return // the partition is empty and this task never finds it idle, so it would hide the times of all others
		}
		for i, s := range t.cfg.Sub.Sources {
			if s.Internal && s.Operator == w.Operator {
				w.Writer = t.queues[i].writers.Slowest
			}
		}
		tell(w)
	})
}
