package task

import (
	"sync/atomic"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// Output writes to one topic.
type Output interface {
	// Partitions returns the number of partitions of the topic.
	Partitions() int32
	// Append copies and writes a record. timestamp is in milliseconds since the epoch. After an error, the output cannot be used.
	Append(partition int32, timestamp int64, key, value []byte, headers []plan.Header) error
}

// Shared is the part of a [Config] that is the same for all tasks of a process.
type Shared struct {
	// App is the app's ID, which is the prefix of its internal topics.
	App string
	// Drain is set if the app drains. The task then processes its inputs only up to [plan.Progress.Horizon].
	Drain bool
	// Targets returns the input offsets up to which a draining task must process its input in any case. It can be nil.
	Targets func() plan.Offsets
	// HasCaughtUp reports whether a sub-topology's backfills with [plan.Backfill.AwaitsInput] may begin. It can be nil if there are none.
	HasCaughtUp func(sub int) bool
	// Cut is nil unless the task belongs to a rebuild. It returns the position that the rebuild must reach, or nil if
	// that isn't known yet. The owner must not add input records at or beyond [Task.ReadLimit].
	Cut func() *Cut
	// FirstRead returns the event time that counts as now when the task first reads a table, see history.go. If it is nil or
	// returns 0, no record counts as older than that.
	FirstRead func() int64
	// Replayed returns what the deployed app has committed about a table's topic, or false if the app hasn't read the topic. It
	// is nil outside a replay. For via, see [checkpoint.NewFirstRead].
	Replayed func(topic, via string, partition int32) (checkpoint.FirstRead, bool)
	// Replay is set if the input is recorded, see [plan.Context].
	Replay bool
	// Testing is set by package streamtest, see [plan.Context].
	Testing bool
	// Present returns the time, in milliseconds since the epoch, beyond which event times lie in the future. It is nil if the
	// input's times have nothing to do with the wall clock, as in most tests.
	Present func() int64
	// Globals are the global tables by topic.
	Globals map[string]state.Reader
	// Sparing limits how often the task publishes watermarks.
	Sparing Sparing
	// Hurry asks the owner to take offset snapshots more often. It is called while records wait for a snapshot to show
	// that no earlier ones are coming; see [plan.InputProgress]. Deadlines on the clock call it too. It can be nil.
	Hurry func()
	// Tracer is nil unless the app continues traces.
	Tracer plan.Tracer
}

// Config configures a task.
type Config struct {
	Shared
	// Sub is the sub-topology that the task runs, and ID selects the partition.
	Sub *plan.SubTopology
	ID  plan.TaskID
	// Partitions has each source topic's partition count. The task skips sources that lack its partition.
	Partitions []int32
	// TopicIDs has each source topic's ID, which is zero if it is unknown.
	TopicIDs [][16]byte
	// Outputs has one output for each sink, in the order of Sub.Sinks.
	Outputs []Output
	// Stores has one store for each of Sub.Stores, in their order. The task closes them.
	Stores []Store
	// Deployment describes the app's deploys. It can be nil.
	Deployment *plan.Deployment
	// PartitionOf returns the partition of a key among n.
	PartitionOf func(key []byte, n int32) int32
	// WallTime returns the current time in milliseconds since the epoch.
	WallTime func() int64
	// Progress returns what the latest offset snapshot shows about the sub-topology.
	Progress func() plan.Progress
	// SortBytes limits the memory for sorting each source, or is 0 for no limit. Further records go to Spill, which
	// defaults to a [MemorySpill].
	SortBytes int
	Spill     Spill
	// OpenHistory returns the log for a table's history, and PartitionCount describes its topic. Both are needed if FirstRead is set.
	OpenHistory    func(table, topic string) HistoryLog
	PartitionCount func(topic string) int32
	// Siblings has the app's commits in this partition of all its topics, if the task may have gained a copy of a table.
	Siblings []checkpoint.Commit
	// OutOfOrder is called for each record from an ordered source that is processed after a later record.
	OutOfOrder func(topic string)
	// CacheBytes is the size of the write-back caches of all operators together.
	CacheBytes int
	// Dropped is called for each record that an operator drops.
	Dropped func(operator string, reason plan.DropReason, err error)
	// Warn is called for problems that do not stop an operator.
	Warn func(operator string, err error)
	// Interrupt makes Process return after the current record.
	Interrupt *atomic.Bool
	// RowSize returns the size of a row in a changelog, see [plan.Context].
	RowSize func(store string, row []byte) (size, limit int)
	// Call receives the operators' asynchronous calls. The owner runs them and passes their results to Finish. It
	// discards unfinished calls before Rewind and Close.
	Call func(plan.Call)
}

// Store is a state store whose changes stay pending until the task commits.
type Store interface {
	plan.Store
	// Commit applies the changes since the last Commit. They must already be committed to the changelog.
	Commit() error
	// Unlogged keeps the changes out of the changelog until the next Abort.
	Unlogged()
	// Abort discards the changes since the last Commit.
	Abort()
	// Close discards the changes since the last Commit and closes the store.
	Close() error
}
