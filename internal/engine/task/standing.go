package task

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/engine/symptom"
)

// Standing says how far the task is, and for what it waits. It is for people, and no result depends on it.
func (t *Task) Standing() *symptom.Standing {
	s := &symptom.Standing{Blocked: t.blocked > 0, Backfills: len(t.backfills) > 0, Inputs: make([]symptom.Input, 0, len(t.queues))}
	if t.awaited >= 0 {
		s.Awaits = t.queues[t.awaited].topic
	}
	for i := range t.queues {
		q := &t.queues[i]
		if !q.reads {
			continue
		}
		in := symptom.Input{Topic: q.topic, Operator: q.source.Operator, Inherited: q.committedSplit.Next}
		in.Read, in.Sorts, in.Holds = q.read(), q.position() < q.read(), q.at < len(q.records)
		in.Timed, in.Watermark, in.Writer, in.Times = q.source.Timed && !q.source.Held, q.watermark().Time, -1, q.times
		if q.source.Internal {
			in.Writer = q.writers.Slowest
		}
		s.Inputs = append(s.Inputs, in)
	}
	if len(t.calls.pending) == 0 {
		return s
	}
	oldest := map[string]pendingCall{}
	for _, c := range t.calls.pending {
		if other, found := oldest[c.Operator]; !found || c.number < other.number {
			oldest[c.Operator] = c
		}
	}
	for _, operator := range slices.Sorted(maps.Keys(oldest)) {
		c := oldest[operator]
		calls := symptom.Calls{Operator: operator, Oldest: c.number, Timeout: c.Timeout}
		if c.err != nil {
			calls.Err = c.err.Error()
		}
		s.Calls = append(s.Calls, calls)
	}
	return s
}
