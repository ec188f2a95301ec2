package stream

import (
	"errors"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/worker"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/keys"
	"github.com/leatlog/leat/stream/internal/topics"
)

// OperatorError describes a failure: the operator, the record and the cause. [TaskFailure] and the errors
// that Config.OnError receives wrap it. Find it with [errors.As].
type OperatorError = plan.OperatorError

// UnreadableError reports offsets of a partition whose batch of records is damaged. An app waits there, whatever its error
// policies are, until the batch is repaired or `leat app skip` lets it continue. Config.OnError receives the error while the
// app waits, and again if it skips the batch. Find it with [errors.As].
type UnreadableError = client.UnreadableError

// TaskFailure describes a failed task for Config.RestartTask: the Task, the cause Err, which wraps an [*OperatorError] if an
// operator has failed, the Count of consecutive failures including this one, and For, the time since the first of them.
type TaskFailure = worker.TaskFailure

// RestartFor returns a value for Config.RestartTask that restarts a task until it has failed for this time. With 0, the
// App ends at the first failure.
func RestartFor(d time.Duration) func(TaskFailure) bool {
	return func(f TaskFailure) bool { return f.For < d }
}

// PlanError is the error of [App.Run] if the plan would misread what earlier plans of the app have left in the cluster.
// Its text names each difference and what to do about it.
type PlanError = topics.PlanError

// LostRecordsError means that the cluster has lost records that the App needed: in a Partition of a Topic, from offset From
// to before To. If To is less than From, the log has lost records that the App had already read.
//
// If they were in an input topic, the App reports the error to Config.OnError and continues, because the retention of a topic
// may delete records before the App reads them. Internal topics never delete records that were not processed. If they have
// lost some, the App fails, unless Config.AcceptLostRecords is set.
type LostRecordsError = worker.LostRecordsError

// PartitionerError means that the producers of a Topic use another Partitioner than Kafka's clients, but an operator of the
// app relies on the partitions of the keys. The App continues and reports the error once for each topic to Config.OnError.
type PartitionerError = keys.PartitionerError

var (
	// ErrRunAgain is returned by [App.Run] if it was called before.
	ErrRunAgain = errors.New("stream: the App has already run: create a new one")
	// ErrTopicDeleted means that a topic of the App was deleted. The App continues with it after it is created again.
	ErrTopicDeleted = topics.ErrTopicDeleted
	// ErrPartitionsAdded means that a topic by which the state of the App is partitioned has more partitions than before. The App
	// fails, because keys are now in other partitions than their state. [Rescale] moves the state there.
	ErrPartitionsAdded = topics.ErrPartitionsAdded
	// ErrOffsetsForgotten means that the cluster has deleted the committed offsets of an app, but not its state. Clusters do so if no
	// process has run for some time (offsets.retention.minutes, by default a week). The app would read its inputs from the beginning
	// and count all records again.
	ErrOffsetsForgotten = topics.ErrOffsetsForgotten
)
