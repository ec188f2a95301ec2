package stream

import (
	"errors"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream/internal/included"
	"github.com/leatlog/leat/stream/internal/topics"
	"github.com/leatlog/leat/stream/report"
)

// Errors of an App, which [errors.As] finds in what [App.Run] returns and Config.OnError receives. Package [report] has their
// fields, and says how the App continues.
type (
	// OperatorError says which operator failed, and on which record. See [report.OperatorError].
	OperatorError = report.OperatorError
	// UnreadableError means that a batch of records is damaged. See [report.UnreadableError].
	UnreadableError = report.UnreadableError
	// LostRecordsError means that the cluster has lost records that the App needed. See [report.LostRecordsError].
	LostRecordsError = report.LostRecordsError
	// HistoryError means that the state and the positions of the App may not belong together. See [report.HistoryError].
	HistoryError = report.HistoryError
	// PartitionerError means that the keys of a topic are in other partitions than an operator expects. See [report.PartitionerError].
	PartitionerError = report.PartitionerError
	// PlanError means that the plan would misread what earlier plans have left in the cluster. See [report.PlanError].
	PlanError = report.PlanError
)

// TaskFailure is the argument of Config.RestartTask. See [report.TaskFailure] for its fields.
type TaskFailure = report.TaskFailure

// RestartFor returns a value for Config.RestartTask that restarts a task until it has failed for this time. With 0, the
// App ends at the first failure.
func RestartFor(d time.Duration) func(TaskFailure) bool {
	return func(f TaskFailure) bool { return f.For < d }
}

// defaultRestart returns the default of Config.RestartTask.
func defaultRestart(p *plan.Physical) func(TaskFailure) bool {
	hasEntities := false
	for i := range p.SubTopologies {
		hasEntities = hasEntities || p.SubTopologies[i].Answers()
	}
	return func(f TaskFailure) bool { return f.For < time.Minute || (hasEntities && !p.Of(f.Task).Answers()) }
}

var (
	// ErrNoApp is returned by [Waiter.Await] and by package admin if the cluster has no data of the app.
	ErrNoApp = included.ErrNoApp
	// ErrRunAgain is returned by [App.Run] if it was called before.
	ErrRunAgain = errors.New("stream: the App has already run: create a new one")
	// ErrTopicDeleted means that a topic of the App was deleted. The App continues with it after it is created again.
	ErrTopicDeleted = topics.ErrTopicDeleted
	// ErrPartitionsAdded means that a topic by which the state of the App is partitioned has more partitions than before. The App
	// fails, because keys are now in other partitions than their state. admin.Rescale moves the state there. It also fails if
	// the topic of a sink has more partitions, and continues at its next start.
	ErrPartitionsAdded = topics.ErrPartitionsAdded
	// ErrOffsetsForgotten means that the cluster has deleted the committed offsets of an app that has processed records. Clusters do
	// so if no process has run for some time (offsets.retention.minutes, by default a week). The app refuses to start, because it
	// would process all of its input again. Use admin.Reset to choose where it continues.
	ErrOffsetsForgotten = topics.ErrOffsetsForgotten
)
