package plan

// Processor runs a sub-topology's operators in one task. It starts no goroutines, reads the clock only through its
// [Context], and is used only on the task's goroutine. After an error, the task closes the Processor and resumes from
// the last commit with a new one.
type Processor interface {
	// Process passes a source's records through the operators in order, and returns how many it has processed. It may
	// stop early if Context.Interrupted reports true, and may return 0 if timers fired instead. It doesn't retain the
	// records. If a record fails and the error policy doesn't drop it, Process returns the record's index and an
	// [*OperatorError].
	//
	// Redriven dead letters of source i use the index len(SubTopology.Sources)+i. They resume at the operator that
	// failed.
	Process(source int, records []Record) (int, error)
	// EventTime returns the time that Process will pass to Context.Advance for an input topic's record, or [NoTime] if
	// the record is invalid. If that record is the source's next one to be processed, it is decoded only once.
	//
	// After a temporary failure it returns NoTime and false. The next call of Process for that source will then return
	// the error without processing anything.
	EventTime(source int, r *Record) (time int64, ok bool)
	// Watermark returns a sink's watermark as of the last Flush or Punctuate. It is valid only if [Sink.Feeds] is set.
	Watermark(sink int) Watermark
	// SkipIdle advances the operators' watermarks past their idle sources, and reports whether any watermark moved.
	// idle must describe a moment after the previous call.
	SkipIdle(idle func(source int) bool) bool
	// Punctuate does what is due by event time or by the clock, such as emitting the results of closed
	// windows. The task calls it after each Process and at least once a second.
	Punctuate() error
	// Flush writes the changed entries of all caches to their stores and emits the results. The task calls
	// it before each commit.
	Flush() error
	// EmitOpen emits the current results of windows that are still open. It is the last call to a processor with a
	// [ProvisionalContext]. Operators that can't emit provisional results say so through Context.Warn.
	EmitOpen() error
	// Pending estimates how many results the next Flush will emit, so that the task can predict the flush's duration.
	Pending() int
	// Close releases the processor. It does not flush.
	Close() error
}

// Holder is a [Processor] in whose stores records can wait.
type Holder interface {
	// Holding returns the stores that hold records, timers or windows with pending results. Call it after Flush.
	Holding() ([]string, error)
	// Due returns the lowest watermark that will release a pending result, or 0. Call it after Flush or Punctuate.
	Due() int64
	// ClockDue returns the wall time of the earliest pending timer on [Context.Clock], or 0. It ignores periodic punctuations.
	ClockDue() int64
}
