package symptom

import (
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream/report"
)

// Process is the state of a process at one moment.
type Process struct {
	// Joining is set while it connects, and while its group assigns the tasks.
	Joining bool
	// Resting is set while its tasks are known not to run, as after a pause.
	Resting bool
	// Paused is set if the program has paused the tasks.
	Paused bool
	// AwaitsOthers is set while processes of another version keep this one out of the group.
	AwaitsOthers bool
	Tasks        []Task
	Sinks        []report.SinkHealth
	// Globals has the partitions of each global table, by its topic.
	Globals map[string][]Partition
	// Offsets is the last measurement of all topics that the app reads, in any process.
	Offsets Offsets
}

// Offsets is what the cluster has said about the input of an app. It comes from the cluster, because a task that is stuck can say nothing.
type Offsets struct {
	// At is the time of the measurement. Err is the error of a later attempt, or "".
	At  time.Time
	Err string
	// Topics has the partitions of each topic.
	Topics map[string][]Partition
}

// Partition is the progress of a reader in a partition.
type Partition struct {
	// End is the end of the log with all open transactions, or negative if the partition has no leader. Stable is where the first of these
	// transactions begins. Lag is the number of offsets before End that the reader has not committed.
	End, Stable, Lag int64
}

// Done returns the offset that the reader has reached.
func (p Partition) Done() int64 { return p.End - p.Lag }

// Task is a task that belongs to a process.
type Task struct {
	ID plan.TaskID
	// Topics are those that it reads.
	Topics   []string
	Restores []report.RestoreHealth
	Failure  *report.FailureHealth
	// Standing is the last one that its worker has given, or nil until the task runs. Standings counts them.
	Standing  *Standing
	Standings int64
	// Trace is nil unless the worker is running this task at the moment. Calling it briefly stops all goroutines.
	Trace func() Trace
}

// Trace is what a worker is doing, with its goroutine's stack.
type Trace struct {
	plan.Location
	Stack string
}

// Standing is what a running task says about itself. A worker gives one at least once a second, unless something blocks it.
type Standing struct {
	Inputs []Input
	// Awaits is a topic that may still get earlier records, for which the next record waits, or "". Ahead is set if the task lets slower
	// tasks catch up.
	Awaits string
	Ahead  bool
	// Blocked is set if an operator takes no input until some of its calls have returned.
	Blocked bool
	// Backfills is set while the task passes the rows of its tables to new operators, which comes before its input.
	Backfills bool
	Calls     []Calls
}

// Input is a source partition of a task.
type Input struct {
	Topic string
	// Partition is the partition being read. After a rescale, a task first reads the partition that it was split from.
	Partition int32
	// Operator is the name of the source.
	Operator string
	// Read is the offset up to which the task has taken records. Sorts is set if some of them wait for their turn, and Holds if further
	// records have arrived.
	Read         int64
	Sorts, Holds bool
	// Inherited is the offset in the partition of the task from which a rescale has split this one.
	Inherited int64
	// Timed is set if results wait for Watermark, and no earlier operator holds that back. Writer is the partition of the earlier task for
	// which the watermark of a repartition topic waits, or -1.
	Timed     bool
	Watermark int64
	Writer    int32
	Times     Times
}

// Calls describes the calls of an operator that have no result yet. All attempts for a record are one call.
type Calls struct {
	Operator string
	// Oldest is a number that identifies the oldest one. Timeout is that of its attempts, and Err the error of its last attempt, or "".
	Oldest  int64
	Timeout time.Duration
	Err     string
}
