package task

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// schedule is the position of a punctuation on the wall clock, see [plan.ScheduleContext].
//
// It is stored as an entry in [checkpoint.Task.Closed], under a name that no store can have. When it advances, the commit
// rewrites all of the task's checkpoints. A deploy or a rescale may continue from any one of them, and a stale schedule would
// repeat a run.
type schedule struct {
	name  string
	began int64
}

func scheduleName(interval int64, number int) string {
	return fmt.Sprintf("@every %d %d", interval, number)
}

var _ plan.ScheduleContext = taskContext{}

// Schedule implements plan.ScheduleContext.
func (c taskContext) Schedule(interval int64, number int) *int64 {
	t := c.t
	name := scheduleName(interval, number)
	if at := slices.IndexFunc(t.time.schedules, func(s *schedule) bool { return s.name == name }); at >= 0 {
		return &t.time.schedules[at].began
	}
	began := t.committedSchedule(name)
	if began == plan.NoTime { // share the schedule, because the added punctuation may have taken the number of an older one
		began = t.committedSchedule(scheduleName(interval, 0))
	}
	now := t.cfg.WallTime()
	if clockWasAhead := began > now+interval; began == plan.NoTime || clockWasAhead {
		began = now
	}
	s := &schedule{name, began}
	t.time.schedules = append(t.time.schedules, s)
	if slices.ContainsFunc(t.merge.sources, func(from *source) bool { return from.hasBegun() && !from.hasCommitted(s) }) {
		t.markDirty()
	}
	return &s.began
}

// Schedule implements plan.ScheduleContext. The temporary operators must not change the task's schedules.
func (c provisionalContext) Schedule(int64, int) *int64 { return new(c.WallTime()) }

// committedSchedule returns the latest position in any of the task's checkpoints, or plan.NoTime.
func (t *Task) committedSchedule(name string) int64 {
	began := int64(plan.NoTime)
	for _, s := range t.merge.sources {
		began = max(began, s.committed.Task.Closed.Of(name))
	}
	return began
}

func (s *source) hasCommitted(current *schedule) bool {
	return s.committed.Task.Closed.Of(current.name) == current.began
}

// lacksSchedules reports whether a schedule has changed since the source's last commit.
func (t *Task) lacksSchedules(s *source) bool {
	return slices.ContainsFunc(t.time.schedules, func(current *schedule) bool { return !s.hasCommitted(current) })
}

// withSchedules returns the value of [checkpoint.Task.Closed] for the next commit.
func (t *Task) withSchedules(closed checkpoint.ClosedWindows) checkpoint.ClosedWindows {
	for _, s := range t.time.schedules {
		closed = append(slices.Clip(closed), checkpoint.ClosedWindow{Store: checkpoint.SumOf(s.name), End: s.began})
	}
	return closed
}
