package plan

import (
	"context"
	"time"
)

// CallContext is the [Context] of operators that make calls outside of their task, or have timers. A task
// that runs such operators must implement it.
type CallContext interface {
	Context
	// Calling reports, during a flush, the wall time at which the oldest record without a result arrived, or since
	// which timers have been due.
	Calling(since int64)
	// Start passes a call to the owner of the task. The owner discards it when the Processor is closed.
	Start(Call)
	// Block stops the input of the task after the current record, or lets it continue. Each operator
	// alternates between true and false. Commits, timers and calls continue.
	Block(blocked bool)
	// WakeAt asks for a call of Processor.Punctuate at a wall time, or earlier. Each punctuation clears all such requests.
	WakeAt(wall int64)
}

// Call is an attempt to do some work outside of the task.
type Call struct {
	Work
	// Operator is the name of the operator.
	Operator string
	// Delay is the pause before Run, and Timeout the time after which its context ends.
	Delay, Timeout time.Duration
}

// Work is what a [Call] does.
type Work interface {
	// Run can block, and runs on any goroutine. It does not use the task.
	Run(context.Context) error
	// Finish gets the result of Run on the goroutine of the task. It is like a method of [Processor]:
	// it can use the task, and its error stops the task.
	Finish(error) error
}

// LastingWork is the [Work] of a call whose cause is committed, so that the operators start it again after the task has returned to its
// last commit. It continues meanwhile. Otherwise a task that fails every ten seconds would keep all longer calls of its worker from ending.
type LastingWork interface {
	Work
	// ID tells the call from the others of its task.
	ID() string
	// Inherit is called in place of Run if earlier operators have started a call with the same id. It gets their work, whose Run has returned.
	Inherit(earlier LastingWork)
}
