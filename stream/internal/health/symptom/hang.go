package symptom

import (
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

// hang is the latest trace of a stuck worker.
type hang struct {
	Trace
	// moves is the task's progress, and tracedAt is how long the task had been stuck when the trace was taken.
	moves    int64
	tracedAt time.Duration
	// isSlow is set if two traces have found the worker in different places, so that no single call is to blame.
	isSlow bool
}

// retrace updates h.hang. A trace briefly stops all goroutines, so it takes at most one in each interval.
func (h *history) retrace(q *queue, interval time.Duration) {
	previous := h.hang
	isSameStall := previous != nil && previous.moves == q.moves
	if isSameStall && h.still-previous.tracedAt < interval {
		return
	}
	h.hang = &hang{Trace: q.task.Trace(), moves: q.moves, tracedAt: h.still}
	if isSameStall && previous.Stack != "" {
		h.hang.isSlow = previous.Location != h.hang.Location
	}
}

// explainHang adds the operator, the record and the stack to a task's stall.
func (h *history) explainHang(q *queue, interval time.Duration) {
	h.retrace(q, interval)
	at := h.hang.Location
	q.Stack = h.hang.Stack
	if at.Operator == "" && at.Topic == "" {
		return
	}
	operator := "an operator"
	if at.Operator != "" {
		operator = fmt.Sprintf("operator %q", at.Operator)
	}
	work := "a timer or a buffered result"
	if at.Topic != "" {
		work = fmt.Sprintf("topic %s, partition %d, offset %d,", at.Topic, q.task.partitionRead(at.Topic), at.Offset)
	}
	duration := h.still.Round(time.Second)
	if h.hang.isSlow {
		q.Why = fmt.Sprintf("task %s is advancing, but has kept its worker busy for %v; %s was working on %s when the stack was taken", q.Task, duration, operator, work)
		return
	}
	q.Subject = at.Operator
	q.Why = fmt.Sprintf("%s has been stuck on %s for %v in task %s", operator, work, duration, q.Task)
}

// noteEndedHangs gives stuck tasks time to recover once a hung call has returned. The worker's other tasks and all their
// inputs have waited as long as that call, and will show progress only after the next commit. Until then, each of them would
// look like a new stall.
func (s *Stalls) noteEndedHangs(p *Process) {
	var anyEnded bool
	recovering := map[plan.TaskID]bool{}
	for id, h := range s.queues {
		if id.Place != InTask || h.still < s.limits.Patience {
			continue
		}
		if h.hang != nil && s.stillHangs(p, id.Task, h.hang) {
			continue
		}
		anyEnded = anyEnded || h.hang != nil
		recovering[id.Task] = true
	}
	if !anyEnded {
		return
	}
	for id, h := range s.queues {
		if recovering[id.Task] {
			h.hang = nil
			h.still = 0
		}
	}
}

// stillHangs reports whether a worker is still running the task, and has made no progress since the trace.
func (s *Stalls) stillHangs(p *Process, id plan.TaskID, h *hang) bool {
	return slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.ID == id && t.Trace != nil && s.ofWorker(&t).moves == h.moves })
}

// partitionRead returns the partition from which the task is reading a topic.
func (t *Task) partitionRead(topic string) int32 {
	if t.Standing != nil {
		for _, in := range t.Standing.Inputs {
			if in.Topic == topic {
				return in.Partition
			}
		}
	}
	return t.ID.Partition
}
