package plan

// ScheduleContext is the part of a [Context] that keeps the schedules of punctuations on the wall clock.
type ScheduleContext interface {
	// Schedule returns the wall time at which a punctuation's current interval began. The operator advances it in place, and
	// the task saves it with each commit. A new schedule begins now.
	//
	// An operator's default name changes when the program does, so a punctuation is identified by its interval in
	// milliseconds. number counts the task's punctuations with that interval, from 0.
	Schedule(interval int64, number int) *int64
}
