package worker

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/task"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/report"
)

// Config is what all workers of a process share. Its functions and interfaces must be safe for concurrent use if the
// workers, or the jobs of their hosts, run at the same time.
type Config struct {
	App  string
	Plan *plan.Physical
	// ExactlyOnce reports whether the producers use transactions. It must be set if the plan has stores.
	ExactlyOnce bool
	// These have the meaning of the fields of stream.Config with the same names, but no defaults.
	CommitInterval, TransactionTimeout, CheckpointInterval time.Duration
	AcceptLostRecords, Drain                               bool
	// Cut is nil unless the app is a rebuild, see [task.Config].
	Cut         func() *task.Cut
	RestartTask func(report.TaskFailure) bool
	Tracer      plan.Tracer

	// Now returns the wall time.
	Now      func() time.Time
	Topics   Topics
	Observer Observer
	// Backend returns the backend of a store.
	Backend func(state.Spec) state.Backend
	// CacheBytes returns the size of the write-back caches of a task that opens now.
	CacheBytes func() int
	// Globals are the global tables by topic.
	Globals map[string]state.Reader

	// The rest is optional.

	// Replay is that of all tasks.
	Replay bool
	// Pause waits in a job. It returns false if ctx has ended first.
	Pause func(ctx context.Context, d time.Duration) bool
	// Disk is the disk of all stores that are not in memory.
	Disk Disk
	// Standby takes over the stores that a standby has left for a task: one for each of the plan's Logged, or none.
	Standby func(plan.TaskID) []*changelog.Store
	// Holds reports whether a changelog still has a record. A store is rebuilt if it does not have the last one of the store.
	Holds func(ctx context.Context, p client.Partition, r state.RecordID) (bool, error)
	// EachInherited reads the events that a partition's keys had before a rescale moved them there.
	EachInherited func(ctx context.Context, p client.Partition, each func(*plan.Record) error) error
	// Provenance returns the provenance of an offset that is about to be committed. It may be nil.
	Provenance func(p client.Partition, offset int64) checkpoint.Provenance
	// FromReset reports whether a topic has replaced an older one in a reset or a rebuild. Stores of the older one are then no loss.
	FromReset func(state.LogID) bool
	// Deployment returns task.Config.Deployment for a task that opens now.
	Deployment func() *plan.Deployment
	// SortBytes returns task.Config.SortBytes for a task that opens now.
	SortBytes func() int
	// UncommittedBytes is the memory for the uncommitted writes of a worker. Until they have used it, a backlog can postpone commits.
	UncommittedBytes int
	// Spill returns task.Config.Spill for it.
	Spill func() task.Spill
	// Alignment keeps the tasks of the process near each other in event time.
	Alignment *Alignment
	// Sparing is that of all tasks.
	Sparing task.Sparing
	// Hurry is called while records wait for Topics.Progress.
	Hurry func()
	// OverlapOffsets lets a commit for which callers wait send its offsets together with its records.
	OverlapOffsets bool
	// Listeners receive the replies of entities directly, see replies.go.
	Listeners Listeners
	// Announce, unless it is nil, is called for each offset that the worker has committed.
	Announce func(client.Partition, checkpoint.Commit)
	// Failpoint is called with the name of each step of a commit, so that tests can crash there.
	Failpoint func(step string)
}

// Topics answers questions about the topics of an app. Methods with a context ask the cluster and can block.
type Topics interface {
	// Layout returns the present partitions and tasks.
	Layout() *assign.Layout
	// Positions returns where a task continues in its partitions. It waits while a transaction has offsets for them
	// pending.
	Positions(ctx context.Context, id plan.TaskID, partitions []client.Partition) (map[client.Partition]Position, error)
	// Bounds returns the present ends of a changelog. The end is the high watermark. The caller sets the time.
	Bounds(ctx context.Context, p client.Partition) (changelog.Bounds, error)
	// PlanID returns the id of the plan topic. Stores without a changelog are valid until a reset deletes that topic.
	PlanID() state.LogID
	// Progress returns how far the input of a sub-topology is processed, see progress.Tracker. Step the worker when it
	// has changed, because records can wait for it.
	Progress(sub int) plan.Progress
	// Processed reports that the records of a source before an offset are committed, and Expired that those of a
	// changelog have expired. The app can delete such records of its internal topics.
	Processed(p client.Partition, before int64)
	Expired(p client.Partition, before int64)
}

// Position is where a task continues in a source.
type Position struct {
	// Topic is the id of the topic in which Offset is valid, or zero if it is not known.
	Topic  [16]byte
	Offset int64
	// Committed reports whether the offset comes from a commit.
	Committed bool
	// Checkpoint was committed with the offset. If there is none, it must be [checkpoint.Initial].
	Checkpoint checkpoint.Checkpoint
	// Heirs has the first positions of the tasks that take over some of this task's keys, by partition. They must be part
	// of this task's first commit, see [checkpoint.Lineage.Divide].
	Heirs map[int32]checkpoint.Commit
}

// Disk reports whether stores have space.
type Disk interface {
	// Room returns an error that wraps [state.ErrNoSpace] if the disk is full.
	Room() error
	// AwaitRoom waits until the disk has space. It can give up with an error.
	AwaitRoom(ctx context.Context) error
}

// Host runs what a worker cannot do in its steps. When a job or a call has ended, the host wakes the worker.
type Host interface {
	// Start runs work in the background.
	Start(work func()) Job
	// Call runs the call of an operator after its delay, and with its timeout. Then it calls done between two steps. It
	// may skip both if ctx has ended. If the call has a slot, the host grants it first.
	Call(ctx context.Context, call plan.Call, done func(error))
	// Jitter returns a random number from 0 to 1.
	Jitter() float64
	// Fenced is called after the worker has closed all tasks, because the group has refused its offsets. The process
	// must join the group again.
	Fenced()
}

// Job is work that runs in the background.
type Job interface {
	// Done reports whether the work has returned. Wait waits for that.
	Done() bool
	Wait()
}

// Cluster is the data path of one worker.
type Cluster interface {
	// FetchSource and FetchChangelog begin to read the committed records of a partition. topic is the id that the topic
	// must have, or zero.
	FetchSource(source plan.Source, p client.Partition, topic [16]byte, from int64) Feed
	FetchChangelog(p client.Partition, topic [16]byte, from int64) Feed
	// ReplaceProducer closes the present producer, if there is one, and returns a new one for all topics that the app
	// writes. That aborts the open transaction and fences requests that are still under way.
	ReplaceProducer(ctx context.Context) (Producer, error)
}

// RescaledCluster is a [Cluster] that treats the partition of a task's parent differently from the task's own.
type RescaledCluster interface {
	// FetchInherited is FetchSource for records from before a rescale, whose keys are in their old partitions. See [checkpoint.Split].
	FetchInherited(p client.Partition, topic [16]byte, from int64) Feed
}

// Feed has the fetched records of a partition.
type Feed interface {
	// Next returns the next records, or nil if nothing has arrived. It does not block. The chunk is valid until the next
	// call. A feed waits at a batch that cannot be read, until that is repaired or an operator lets it continue.
	Next() (*Chunk, error)
	// Close stops the fetching.
	Close()
}

// CompactFeed is a [Feed] whose chunks need more memory than the fetched bytes.
//
// A chunk can have more than its share of the memory, if other feeds do not use theirs or a single record is that large. A
// task tries to finish such a chunk in one time slice and releases it at once, so that the next task can have the memory. If the
// time slice ends earlier, the task keeps the chunk, and other feeds return smaller ones. No task waits for memory, because the
// tasks that have some could be waiting for its output.
type CompactFeed interface {
	// Large reports whether the present chunk has more than its share.
	Large() bool
	// Release ends the use of a large chunk before the next call of Next.
	Release()
}

// Chunk is a part of a partition. It has no records if it covers only transaction markers or aborted transactions.
type Chunk struct {
	Records []plan.Record
	// Next is the offset after the chunk, and LeaderEpoch the epoch of its last batch, or -1.
	Next        int64
	LeaderEpoch int32
	// CaughtUp reports whether the partition had no further records at the last fetch.
	CaughtUp bool
}

// Producer writes output, changelogs and offsets. Its errors are those of [client.Producer].
type Producer interface {
	Output(topic string) Output
	// Send starts to send what was appended, without waiting. After Defer(true), nothing is sent before Flush.
	Send()
	Defer(on bool)
	// Flush sends all records and waits until all in-sync replicas have them.
	Flush(ctx context.Context) error
	// CommitOffsets adds offsets to the transaction, or commits them if there are no transactions. It returns
	// [client.ErrFenced] if the process is no longer a member of the group.
	CommitOffsets(ctx context.Context, offsets map[client.Partition]client.Offset) error
	// CommitTransaction ends the transaction. After an error, it may be committed or not.
	CommitTransaction(ctx context.Context) error
}

// Output is a topic of a [Producer]. See [client.ProducerTopic] for the methods.
type Output interface {
	Partitions() int32
	Append(partition int32, timestamp int64, key, value []byte, headers []plan.Header) error
	AppendAlone(ctx context.Context, partition int32, timestamp int64, key, value []byte, headers []plan.Header) error
	NextOffset(partition int32) int64
	RowSize(value []byte) (size, limit int)
}
