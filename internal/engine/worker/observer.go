package worker

import (
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// Observer learns what workers do, for metrics, health and queries. It has no influence on them. It may use a [Task] only
// during the call.
type Observer interface {
	// Restoring reports the progress of a store in changelog offsets, at least at its beginning and at its end.
	Restoring(id plan.TaskID, store string, restored, total int64)
	// Started reports that a task has new operators, after its restore or after a rewind.
	Started(t *Task)
	// Sample is called five times a second for a busy task, and before its operators are discarded. Measure is called
	// when a commit is due, but possibly only once a second for a task with nothing to commit.
	Sample(t *Task)
	Measure(t *Task)
	// Committed reports a commit of these tasks.
	Committed(tasks []*Task, offsets map[client.Partition]checkpoint.Commit, took time.Duration)
	// Failed reports that a task tries again at retryAt, or gives up if that is zero. Recovered ends this.
	Failed(id plan.TaskID, err error, attempts int, retryAt time.Time)
	Recovered(id plan.TaskID)
	// Closed reports that a task is about to close its stores.
	Closed(id plan.TaskID)

	// Report gets errors that the worker has logged and recovers from.
	Report(err error)
	// Dropped and Warn get the reports of operators, see task.Config.
	Dropped(operator string, reason plan.DropReason, err error)
	Warn(operator string, err error)
	// OutOfOrder reports a record that an ordered task has got after its turn.
	OutOfOrder(topic string)
	// Lost reports that the app continues without the records from one offset to before another.
	Lost(p client.Partition, from, to int64)
	// Reset reports that offsets or state belong to a deleted topic with the same name, and are not used.
	Reset(topic string, err error)
}

// Unobserved is an [Observer] that does nothing. Embed it to implement only some methods.
type Unobserved struct{}

func (Unobserved) Restoring(plan.TaskID, string, int64, int64)                              {}
func (Unobserved) Started(*Task)                                                            {}
func (Unobserved) Sample(*Task)                                                             {}
func (Unobserved) Measure(*Task)                                                            {}
func (Unobserved) Committed([]*Task, map[client.Partition]checkpoint.Commit, time.Duration) {}
func (Unobserved) Failed(plan.TaskID, error, int, time.Time)                                {}
func (Unobserved) Recovered(plan.TaskID)                                                    {}
func (Unobserved) Closed(plan.TaskID)                                                       {}
func (Unobserved) Report(error)                                                             {}
func (Unobserved) Dropped(string, plan.DropReason, error)                                   {}
func (Unobserved) Warn(string, error)                                                       {}
func (Unobserved) OutOfOrder(string)                                                        {}
func (Unobserved) Lost(client.Partition, int64, int64)                                      {}
func (Unobserved) Reset(string, error)                                                      {}
