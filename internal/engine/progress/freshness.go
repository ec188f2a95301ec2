package progress

import "time"

// Freshness finds the time up to which a task has committed all records of a partition. The zero value knows nothing yet.
//
// The end of the partition at some time is the goal. The next goal is set only when the task has reached this one. If the goal
// always were the latest end, a task with constant input would never reach it.
type Freshness struct {
	goal            int64
	goalAt, reached time.Time
}

// Observe takes the offsets of a partition whose end was seen at a time, which is zero if it never was. It returns the
// time up to which all records are committed, or zero.
func (f *Freshness) Observe(p Partition, seen time.Time) time.Time {
	if !p.Behind(f.goal) && seen.After(f.goalAt) {
		f.reached = f.goalAt
		f.goal = p.End
		f.goalAt = seen
	}
	if !p.Behind(f.goal) {
		f.reached = f.goalAt
	}
	return f.reached
}
