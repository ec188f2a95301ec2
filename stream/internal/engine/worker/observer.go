package worker

import (
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// Observer receives worker events for metrics, health and queries. It can't influence the workers, and must not
// retain a [Task] after a call returns.
type Observer interface {
	// Restoring reports a restore's progress in changelog offsets. It is called at least at the start and at the end.
	Restoring(id plan.TaskID, store string, restored, total int64)
	// Started reports that a task has new operators, after its restore or after a rewind.
	Started(t *Task)
	// Sample is called five times a second for a busy task, and before its operators are discarded. Measure is called
	// when a commit is due, but possibly only once a second for a task with nothing to commit.
	Sample(t *Task)
	Measure(t *Task)
	// Committed reports a commit of these tasks.
	Committed(tasks []*Task, offsets map[client.Partition]checkpoint.Commit, took time.Duration)
	// Failed reports that a task will retry at retryAt, or has given up if retryAt is zero. Recovered clears the failure.
	Failed(id plan.TaskID, err error, attempts int, retryAt time.Time)
	Recovered(id plan.TaskID)
	// Closed reports that a task is about to close its stores.
	Closed(id plan.TaskID)

	// Report receives recoverable errors, which the worker has already logged.
	Report(err error)
	// Dropped reports a record that an operator has dropped, and Warn reports an operator's warning.
	Dropped(operator string, reason plan.DropReason, err error)
	Warn(operator string, err error)
	// OutOfOrder reports a record that reached an ordered task after later records had been processed.
	OutOfOrder(topic string)
	// Lost reports that the app is continuing despite a gap between the offsets from and to.
	Lost(p client.Partition, from, to int64)
	// Reset reports that offsets or state are being discarded because their topic was recreated.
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
