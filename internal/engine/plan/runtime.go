package plan

import (
	"errors"
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/report"
)

// Header is the header of a record.
type Header = record.Header

// Record is an encoded record. It is valid only during the call that gets it.
type Record = record.Record

// TaskID is declared where users can read it.
type TaskID = report.TaskID

// Context gives the operators access to their task. Only the goroutine of the task uses it, during
// SubTopology.New and the methods of [Processor]. Timestamps are in milliseconds since the Unix epoch.
type Context interface {
	// Task returns the id of the task.
	Task() TaskID
	// App returns the id of the app, and Tasks the number of tasks of the sub-topology.
	App() string
	Tasks() int32
	// TopicName returns the name in the cluster of the topic of a source, an index into
	// SubTopology.Sources.
	TopicName(source int) string
	// Store returns a store of the sub-topology, which is already restored. It panics if there is no
	// store with this name.
	Store(name string) state.Store
	// Global returns the global table of a topic in Physical.Globals. The table changes while the task
	// runs. Global panics if there is no such table.
	Global(topic string) state.Reader
	// Emit writes a record to a sink, an index into SubTopology.Sinks, and copies the record. It chooses
	// the partition of a key like Kafka's Java client. Records without a key go to all partitions in turn,
	// in batches. ErrRejected concerns only this record, and any other error the task.
	Emit(sink int, r *Record) error
	// Reads reports whether the topic of a source has the partition of the task.
	Reads(source int) bool
	// Advance returns the stamp of a record, and moves the time of its partition and of the task. The processor calls it
	// for each record, before the operators get the record. eventTime is [NoTime] if the record must not move time.
	Advance(r *Record, eventTime int64) Stamp
	// Approach returns the turn that Advance will return for a record, and moves no time. The processor calls it to fire the
	// timers before the record. A record with an earlier turn is out of order from then on. The time of the result is [NoTime] if
	// the record must fire no timers, because the task does not merge its source with the others.
	Approach(r *Record, eventTime int64) Turn
	// Passed tells the task that the watermark has fired a timer of this time. A record up to that time is out of order from then on.
	Passed(time int64)
	// Latest returns the latest turn that the task has reached among the sources that it merges with the current one, also before a restart.
	// It is after that of the current record only if this is out of order. Its time is [NoTime] if the task does not merge that source.
	Latest() Turn
	// Watermark returns the watermark of a source. It is valid between records.
	Watermark(source int) Watermark
	// StreamTime returns the greatest time of the stamps so far, or [NoTime]. It continues after a restart.
	StreamTime() int64
	// Marks returns the first n times that the task commits for operators without a store. Each is [NoTime] at first, and may only
	// grow. The operators change them in place, and all must ask for the same n.
	Marks(n int) []int64
	// Commits returns the number of completed commits of the task, over all its runs.
	Commits() int64
	// WallTime returns the current time.
	WallTime() int64
	// Progress returns how far the app has processed the input that leads to the task. It is measured only
	// if SubTopology.NeedsProgress reports true.
	Progress() Progress
	// Dropped counts a record that an operator drops. err is the cause, or nil if the reason says it all.
	Dropped(operator string, reason DropReason, err error)
	// Changed tells the task that Processor.Punctuate has changed something, so that a commit is
	// necessary even without new records.
	Changed()
	// CacheBytes returns the size of the write-back caches of all operators of the task together. When
	// they are full, the operators flush early.
	CacheBytes() int
	// Interrupted reports whether the task has something else to do, such as a commit. Process calls it
	// after each record, so it must be fast.
	Interrupted() bool
	// Isolating reports whether the task processes records again to find the one that made a flush fail or
	// a function panic. The operators then check each result at once, so that the error policy applies to
	// the right record. The value is constant for a Processor.
	Isolating() bool
	// Attempts returns how often the current record has failed before. If behindStore is set, it returns
	// how often the task has failed behind a store since the last commit, because results of a store do
	// not belong to one record.
	Attempts(behindStore bool) int
	// RowSize returns the compressed size of a row in the changelog of a store, and the maximum size, or 0
	// if there is none. Both are in bytes.
	RowSize(store string, row []byte) (size, limit int)
	// Warn reports a problem that will become an error, such as a row that approaches its limit. The task
	// limits how often it logs this.
	Warn(operator string, err error)
}

// ProvisionalContext is the [Context] of a processor that computes provisional results at the end of the input. It gets the
// provisional results of earlier tasks, and then Processor.EmitOpen. The task discards its changes to the stores.
type ProvisionalContext interface {
	Context
	Provisional()
}

// DropReason is the reason for which an operator drops a record.
type DropReason string

// The reasons.
const (
	// DropLate: the source partition of the record had passed its windows, or the record is before the history of a
	// versioned table.
	DropLate DropReason = "late"
	// DropClosed: the record is not late, but its windows have closed, because its partition was idle or by the clock.
	DropClosed DropReason = "window-closed"
	// DropError: a function or serde failed, and the error policy of the operator is to skip the record.
	DropError DropReason = "error"
	// DropDeadLetter: like DropError, but the record was written to the dead-letter topic.
	DropDeadLetter DropReason = "dead-letter"
	// DropNullKey: the record has no key, but the operator needs one.
	DropNullKey DropReason = "null-key"
	// DropNullValue: the record has no value, but the operator needs one.
	DropNullValue DropReason = "null-value"
	// DropDuplicate: a record with the same key has passed recently.
	DropDuplicate DropReason = "duplicate"
	// DropUnmatched: an inner join has found no row of its table for the record, or the record has waited in vain for one, or for a partner in another stream.
	DropUnmatched DropReason = "unmatched"
	// DropProvisional: the record is a provisional result, which operators with state do not get. See [HeaderProvisional].
	DropProvisional DropReason = "provisional"
	// DropPartial: the result would lack records, because its window had begun before a deploy added the operator. See [deploy.Start].
	DropPartial DropReason = "partial-window"
)

// PartitionContext is a [Context] that knows where its records go.
type PartitionContext interface {
	// PartitionOf returns the partition to which the sink or repartition with a name writes a key. It returns false if the task has none.
	PartitionOf(operator string, key []byte) (int32, bool)
	// TaskOf returns the partition of the task that gets the records with a key.
	TaskOf(key []byte) int32
	// IsShared reports whether other tasks also get the record at an offset, see [Routing.SharesInput].
	IsShared(offset int64) bool
	// Rewound returns checkpoint.Task.Rewound of the last commit.
	Rewound() int64
}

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

// OperatorError is declared where users can read it.
type OperatorError = report.OperatorError

// ErrUnattributed is the error of a flush that fails because of an unknown record: a cache combines the results
// of many records. The task finds the record by processing those since the last commit again, see
// Context.Isolating.
var ErrUnattributed = errors.New("the cause is one of the records since the last commit")

// ErrRejected is the error for a record that is too large for its topic or has a timestamp that the topic does not
// accept.
var ErrRejected = errors.New("the cluster rejects the record")

// PanicError is the panic of a user function.
type PanicError struct {
	// Value is the argument of panic.
	Value any
	// Where has the function, file and line.
	Where string
}

// Error implements error.
func (e *PanicError) Error() string { return fmt.Sprintf("panic: %v (%s)", e.Value, e.Where) }

// Recovered returns the error for a result of recover. Call it directly in the deferred function, because it finds
// the place of the panic on the stack.
func Recovered(value any) *PanicError {
	e := &PanicError{Value: value, Where: "unknown place"}
	var callers [64]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	panicked := false
	for {
		frame, more := frames.Next()
		inRuntime := strings.HasPrefix(frame.Function, "runtime.")
		if panicked && !inRuntime {
			e.Where = fmt.Sprintf("%s at %s:%d", frame.Function, path.Base(frame.File), frame.Line)
			return e
		}
		panicked = panicked || frame.Function == "runtime.gopanic"
		if !more {
			return e
		}
	}
}

// CloneHeaders returns a copy of headers that shares no memory with them.
func CloneHeaders(headers []Header) []Header {
	headers = slices.Clone(headers)
	for i := range headers {
		headers[i].Value = slices.Clone(headers[i].Value)
	}
	return headers
}

// Holder is a [Processor] in whose stores records can wait.
type Holder interface {
	// Holding returns the names of the stores with records, timers or windows whose results are still to come. It follows a flush.
	Holding() ([]string, error)
	// Due returns the first watermark that makes one of its operators emit such a result, or 0. It follows a flush or a punctuation.
	Due() int64
}

// ErrStray is the error of a serde for a record that is known not to belong in its topic. A source drops it under every error policy.
var ErrStray = errors.New("the record does not belong in this topic")
