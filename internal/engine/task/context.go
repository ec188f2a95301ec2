package task

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/report"
)

// taskContext implements plan.Context for the operators of a task.
type taskContext struct{ t *Task }

var _ plan.Context = taskContext{}

// Task implements plan.Context.
func (c taskContext) Task() plan.TaskID { return c.t.cfg.ID }

// App implements plan.Context.
func (c taskContext) App() string { return c.t.cfg.App }

// Tasks implements plan.Context.
func (c taskContext) Tasks() int32 { return c.t.Tasks() }

// TopicName implements plan.Context.
func (c taskContext) TopicName(source int) string { return c.t.queues[source].topic }

// Store implements plan.Context.
func (c taskContext) Store(name string) state.Store {
	s, ok := c.t.stores[name]
	if !ok {
		panic(fmt.Sprintf("task %s: sub-topology %d declares no store %q", c.t.cfg.ID, c.t.cfg.Sub.ID, name))
	}
	return s
}

// Global implements plan.Context.
func (c taskContext) Global(topic string) state.Reader {
	g, ok := c.t.cfg.Globals[topic]
	if !ok {
		panic(fmt.Sprintf("task %s: the plan has no global table of topic %q", c.t.cfg.ID, topic))
	}
	return g
}

// Emit implements plan.Context.
func (c taskContext) Emit(i int, r *plan.Record) error {
	t := c.t
	s := &t.sinks[i]
	partition := s.sticky
	if r.Key != nil {
		partition = t.cfg.PartitionOf(r.Key, s.partitions)
	}
	t.emitted++
	headers := r.Headers
	if s.letters {
		headers = append(headers[:len(headers):len(headers)], plan.Header{Key: plan.HeaderApp, Value: []byte(t.cfg.App)})
	}
	err := t.mark(i, partition)
	if err == nil {
		err = s.out.Append(partition, r.Timestamp, r.Key, r.Value, headers)
	}
	if err != nil {
		return fmt.Errorf("sink %q, topic %q: %w", t.cfg.Sub.Sinks[i].Operator, t.cfg.Sub.Sinks[i].FullName(t.cfg.App), err)
	}
	return nil
}

// Reads implements plan.Context.
func (c taskContext) Reads(source int) bool { return c.t.queues[source].reads }

// Advance implements plan.Context.
func (c taskContext) Advance(r *plan.Record, eventTime int64) plan.Stamp {
	stamp := c.t.stamp(r, eventTime)
	c.t.streamTime = max(c.t.streamTime, stamp.Time)
	return stamp
}

// Approach implements plan.Context.
func (c taskContext) Approach(r *plan.Record, eventTime int64) plan.Turn {
	t, q := c.t, c.t.running
	var turn plan.Turn
	switch {
	case !q.source.Ordered, !q.source.Internal && r.Offset < q.loaded:
		return plan.Turn{Time: plan.NoTime}
	case q.unsorted != nil:
		turn = q.sortedStamp().Turn
	case q.source.Internal:
		turn = plan.StampOf(r).Turn
	default:
		after, _ := q.readTime().After(eventTime, r.Timestamp, q.source.Guards)
		turn = q.turnAt(q.afterInherited(after.Time).Time, r)
	}
	t.reach(&turn)
	return turn
}

// Passed implements plan.Context.
func (c taskContext) Passed(time int64) { c.t.reach(&plan.Turn{Time: time, Rank: plan.LastRank}) }

// Marks implements plan.Context.
func (c taskContext) Marks(n int) []int64 {
	if c.t.marks == nil {
		c.t.marks = slices.Repeat([]int64{plan.NoTime}, n)
		copy(c.t.marks, c.t.settledMarks)
	}
	return c.t.marks
}

// Latest implements plan.Context.
func (c taskContext) Latest() plan.Turn {
	if q := c.t.running; q != nil && q.source.Ordered {
		return c.t.latest
	}
	return plan.Turn{Time: plan.NoTime}
}

// Watermark implements plan.Context.
func (c taskContext) Watermark(source int) plan.Watermark {
	switch t, q := c.t, &c.t.queues[source]; {
	case len(t.backfills) > 0:
		return plan.Watermark{Time: plan.NoTime, Busy: true}
	case t.cfg.Drain:
		return t.atHorizon(q, q.watermark())
	default:
		return q.watermark()
	}
}

// StreamTime implements plan.Context.
func (c taskContext) StreamTime() int64 { return c.t.streamTime }

// Commits implements plan.Context.
func (c taskContext) Commits() int64 { return c.t.commits }

// WallTime implements plan.Context.
func (c taskContext) WallTime() int64 { return c.t.cfg.WallTime() }

// Progress implements plan.Context.
func (c taskContext) Progress() plan.Progress { return c.t.cfg.Progress() }

// Dropped implements plan.Context.
func (c taskContext) Dropped(operator string, reason plan.DropReason, err error) {
	c.t.cfg.Dropped(operator, reason, err)
}

// Interrupted implements plan.Context.
func (c taskContext) Interrupted() bool {
	return c.t.cfg.Interrupt.Load() || c.t.blocked > 0 || c.t.Full()
}

// Isolating implements plan.Context.
func (c taskContext) Isolating() bool { return c.t.isolating }

// Attempts implements plan.Context.
func (c taskContext) Attempts(behindStore bool) int {
	switch {
	case behindStore:
		return c.t.again
	case c.t.isolated.running:
		return c.t.isolated.attempts
	}
	return 0
}

// RowSize implements plan.Context.
func (c taskContext) RowSize(store string, row []byte) (size, limit int) {
	if c.t.cfg.RowSize == nil {
		return len(row), 0
	}
	return c.t.cfg.RowSize(store, row)
}

// Streak implements plan.StreakContext.
func (c taskContext) Streak(operator string) *plan.Streak {
	if c.t.streaks[operator] == nil {
		c.t.streaks[operator] = &plan.Streak{Operator: operator}
	}
	return c.t.streaks[operator]
}

// Warn implements plan.Context.
func (c taskContext) Warn(operator string, err error) {
	if c.t.cfg.Warn != nil {
		c.t.cfg.Warn(operator, err)
	}
}

// CacheBytes implements plan.Context.
func (c taskContext) CacheBytes() int { return c.t.cfg.CacheBytes }

// Tracer is for plan.TracerOf.
func (c taskContext) Tracer() report.Tracer { return c.t.cfg.Tracer }

// Changed implements plan.Context.
func (c taskContext) Changed() { c.t.dirty = true }

// PartitionOf implements plan.PartitionContext.
func (c taskContext) PartitionOf(operator string, key []byte) (int32, bool) {
	for i, s := range c.t.cfg.Sub.Sinks {
		if s.Operator == operator {
			return c.t.cfg.PartitionOf(key, c.t.sinks[i].partitions), true
		}
	}
	return 0, false
}

// TaskOf implements plan.PartitionContext.
func (c taskContext) TaskOf(key []byte) int32 { return c.t.cfg.PartitionOf(key, c.Tasks()) }

// IsShared implements plan.PartitionContext.
func (c taskContext) IsShared(offset int64) bool { return c.t.queues[0].shares(offset) }

// Rewound implements plan.PartitionContext.
func (c taskContext) Rewound() int64 { return c.t.rewound }
