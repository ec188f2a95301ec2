package progress

import "time"

// Freshness tracks the wall time up to which a task has committed all of a partition's records. The zero value is
// ready to use.
//
// It takes the partition's end offset as a goal, and sets a new goal only once the task has reached the previous one.
// If it always compared against the latest end offset, a task with continuous input would never appear to catch up.
type Freshness struct {
	goal            int64
	goalAt, reached time.Time
}

// Observe returns the time up to which all records are committed, or zero if that is unknown. seen is when p's end
// offset was read, or zero if it never was.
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
