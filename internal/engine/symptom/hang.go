package symptom

import (
	"fmt"
	"time"
)

// hang is the trace of a stuck worker, and its task's progress when the trace was taken.
type hang struct {
	Trace
	moves int64
}

// explainHang adds the operator, the record and the stack to a task's stall. It takes only one trace for each stall.
func (h *history) explainHang(q *queue) {
	if h.hang == nil || h.hang.moves != q.moves {
		h.hang = &hang{q.trace(), q.moves}
	}
	at := h.hang.Location
	q.Stack = h.hang.Stack
	q.Subject = at.Operator
	if at.Operator == "" && at.Topic == "" {
		return
	}
	operator := "an operator"
	if at.Operator != "" {
		operator = fmt.Sprintf("operator %q", at.Operator)
	}
	work := "a timer or a buffered result"
	if at.Topic != "" {
		work = fmt.Sprintf("topic %s, partition %d, offset %d,", at.Topic, q.Task.Partition, at.Offset)
	}
	q.Why = fmt.Sprintf("%s has been stuck on %s for %v in task %s: a function does not return", operator, work, h.still.Round(time.Second), q.Task)
}
