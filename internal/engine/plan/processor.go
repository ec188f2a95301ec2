package plan

// Processor runs the operators of a sub-topology in one task. It starts no goroutine and uses no clock except
// that of [Context]. Only the goroutine of the task uses it. After an error the task calls only Close, and
// starts again at its last commit with a new Processor.
type Processor interface {
	// Process processes records of a source, an index into SubTopology.Sources, in order. It returns how
	// many it has processed. That can be fewer if Context.Interrupted reports true, and none if timers have
	// fired instead. It does not keep the records. If a record fails and the error policy is not to drop it,
	// Process returns its index and an [*OperatorError].
	//
	// Source len(SubTopology.Sources)+i is for dead letters of source i. They continue at the operator that
	// failed.
	Process(source int, records []Record) (int, error)
	// EventTime returns what Process will pass to Context.Advance for a record of an input topic, or [NoTime] if the record
	// is invalid. If the record is the next one that Process gets of the source, it is decoded only once.
	EventTime(source int, r *Record) int64
	// Watermark returns the watermark of a sink with Feeds after the last Flush or Punctuate.
	Watermark(sink int) Watermark
	// SkipIdle moves the watermarks of operators past their idle sources, and reports whether any has moved. idle must
	// describe a moment after the previous call.
	SkipIdle(idle func(source int) bool) bool
	// Punctuate does what is due by event time or by the clock, such as emitting the results of closed
	// windows. The task calls it after each Process and at least once a second.
	Punctuate() error
	// Flush writes the changed entries of all caches to their stores and emits the results. The task calls
	// it before each commit.
	Flush() error
	// EmitOpen emits the results that wait for their windows to close, as they are now. It is the last call of a processor
	// with a [ProvisionalContext]. Operators that cannot do so report that through Context.Warn.
	EmitOpen() error
	// Pending returns roughly how many results the next Flush will emit. The task estimates with it how
	// long the flush takes.
	Pending() int
	// Close releases the processor. It does not flush.
	Close() error
}

// Holder is a [Processor] in whose stores records can wait.
type Holder interface {
	// Holding returns the names of the stores with records, timers or windows whose results are still to come. It follows a flush.
	Holding() ([]string, error)
	// Due returns the first watermark that makes one of its operators emit such a result, or 0. It follows a flush or a punctuation.
	Due() int64
}
