package plan

import (
	"slices"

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

// CloneHeaders returns a copy of headers that shares no memory with them.
func CloneHeaders(headers []Header) []Header {
	headers = slices.Clone(headers)
	for i := range headers {
		headers[i].Value = slices.Clone(headers[i].Value)
	}
	return headers
}
