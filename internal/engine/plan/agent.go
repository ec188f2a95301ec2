package plan

import "github.com/leatlog/leat/internal/engine/entityinfo"

// An Agent is the part of a library's processor that acts without a record. That of package eventsource fires timeouts, tries parked
// messages again and makes calls. It keeps its work in one store, and each [Processor] of a task has a new one.
//
// The methods that report whether they have worked take one small step, so that the task can commit between any two. The task calls them
// until they report false. Any error stops the task.
type Agent interface {
	// Approach does what has to come before the record of the processor's topic that has this timestamp.
	Approach(timestamp int64) (worked bool, err error)
	// Punctuate does what is due by the clock. The first call follows the start of the task.
	Punctuate() (worked bool, err error)
	// Flush precedes each commit. It reports whether work waits in the store.
	Flush() (holds bool, err error)
	// Figures describes that work.
	Figures() AgentFigures
	// TakeDecisions returns what the processor has decided since the last call, or nil.
	TakeDecisions() entityinfo.Decisions
}

// AgentContext is the [Context] of an [Agent].
type AgentContext interface {
	CallContext
	// Replaying reports whether the task runs over recorded input. The agent must not act on the world then.
	Replaying() bool
}

// AgentFigures describes the work of an [Agent] for the monitor.
type AgentFigures struct {
	Operator string
	// Parked is the number of messages that wait because their key has failed.
	Parked int
	// Waiting counts the calls that are not running now, and Failing all those that have failed several times.
	Waiting, Failing int
	// WhyParked and WhyFailing are examples of their errors.
	WhyParked, WhyFailing string
}
