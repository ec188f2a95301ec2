package stream

import (
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream/internal/included"
	"github.com/leatlog/leat/stream/internal/topics"
	"github.com/leatlog/leat/stream/report"
)

// RestartFor returns a value for Config.RestartTask that restarts a task until it has failed for this time. With 0, the
// App ends at the first failure.
func RestartFor(d time.Duration) func(report.TaskFailure) bool {
	return func(f report.TaskFailure) bool { return f.For < d }
}

// defaultRestart returns the default of Config.RestartTask.
func defaultRestart(p *plan.Physical) func(report.TaskFailure) bool {
	hasEntities := false
	for i := range p.SubTopologies {
		hasEntities = hasEntities || p.SubTopologies[i].Answers()
	}
	return func(f report.TaskFailure) bool {
		return f.For < time.Minute || (hasEntities && !p.Of(f.Task).Answers())
	}
}

var (
	// ErrNoApp is returned by [Waiter.Await] and by package admin if the cluster has no data of the app.
	ErrNoApp = included.ErrNoApp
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
