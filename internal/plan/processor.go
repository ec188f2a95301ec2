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
	// Firm is like Watermark, but returns the firm watermark, which never passes an idle partition.
	Firm(sink int) int64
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

	// Pending results

	// Holding returns the stores that hold records, timers or windows with pending results. Call it after Flush.
	Holding() ([]string, error)
	// Due returns the lowest watermark that will release a pending result, or 0. Call it after Flush or Punctuate.
	Due() int64
	// ClockDue returns the wall time of the earliest pending timer on [Context.Clock], or 0. It includes the timeouts of an
	// [Agent], but ignores periodic punctuations.
	ClockDue() int64

	// Deploys

	// Backfill emits a table's rows, starting at the encoded key from. It stops after limit rows, or when
	// Context.Interrupted reports true. next is the key at which to resume, or nil if no rows are left.
	Backfill(b *Backfill, from []byte, limit int) (rows int, next []byte, err error)
	// Closed calls tell with the end of the last closed window, for each store that has closed one. committed
	// returns the end that the task last committed for a store, perhaps with other windows, or NoTime.
	// Tables with a time-to-live report how far their rows have expired, see checkpoint.Task.Closed.
	Closed(committed func(store string) int64, tell func(store string, end int64))
	// Bound sets a store's bounds. They apply from the next punctuation on.
	Bound(store string, b Bounds)

	// Monitoring

	Observable
	// Caches calls f for each cache. Only the goroutine of the task calls it.
	Caches(f func(CacheFigures))
	// ReadBack makes the caches decode every value they write and keep the decoded copy. A test then sees at once what
	// a serde loses, which an app would notice only after a restart.
	ReadBack()
	// Count returns the records since the processor was created. Operators report their drops to the task, so the
	// task must add [Expectation.CountOfDrop] for each.
	Count(Expectation) Count
	// Locate interprets the stack trace of the goroutine that is running the processor. Any goroutine may call it.
	Locate(stack string) Location
	// Agents calls f with the figures of each [Agent].
	Agents(f func(AgentFigures))
}
