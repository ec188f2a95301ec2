package topology

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology/internal/run"
)

// ErrorPolicy defines what an operator does with a record that it cannot process: the bytes do
// not decode, a function returns an error or panics, the result does not encode or is too large
// for its store, or the cluster rejects it. The default is the policy of [New].
type ErrorPolicy struct{ policy run.Policy }

// Fail stops the task. It restarts from its last commit, after a pause that grows with each
// failure. This is the default. Everything before the record is committed, and other tasks
// continue. stream.Config.RestartTask decides when the app gives up.
func Fail() ErrorPolicy { return ErrorPolicy{} }

// Skip drops the record and counts it.
func Skip() ErrorPolicy { return ErrorPolicy{run.Policy{Skip: true}} }

// DeadLetter drops the record, counts it, and writes the source record to a topic with the headers
// that begin at [HeaderOperator]. Behind a store, where many records lead to one result, and behind a
// processor, it writes the input of the operator instead: with the serdes of the stream, or as JSON
// if they fail. `leat app redrive` processes both kinds again.
func DeadLetter(topic string) ErrorPolicy {
	return ErrorPolicy{run.Policy{Skip: true, DeadLetter: topic}}
}

// Unlimited makes [Retry] repeat without end, and [Retention] keep records forever.
const Unlimited = math.MaxInt

// Retry processes a record up to attempts times. Use it for functions that call a service that may
// be unavailable for a while, such as a database. backoff is the pause after the first attempt. It
// doubles with each attempt, up to a minute, and varies slightly so that tasks do not retry at the
// same moment. Before the pause the task commits everything before the record, so no transaction
// stays open. The following records of the task wait, and other tasks continue.
//
// [ErrorPolicy.Then] sets what happens after the last attempt. By default the task fails:
//
//	topology.OnError(topology.Retry(10, time.Second).Then(topology.DeadLetter("unpaid")))
//
// Behind a store, where many records lead to one result, everything since the last commit is
// processed again. A task that moves to another process starts counting again.
func Retry(attempts int, backoff time.Duration) ErrorPolicy {
	return ErrorPolicy{run.Policy{Attempts: attempts, Backoff: backoff}}
}

// Then returns the policy of [Retry] with the policy that applies after the last attempt: [Fail],
// [Skip] or [DeadLetter].
func (p ErrorPolicy) Then(last ErrorPolicy) ErrorPolicy {
	last.policy.Attempts = p.policy.Attempts
	last.policy.Backoff = p.policy.Backoff
	last.policy.PauseAfter = cmp.Or(last.policy.PauseAfter, p.policy.PauseAfter)
	return last
}

// PauseAfter limits [Skip] and [DeadLetter] to n records in a row in each task. If that many fail, the cause is usually not in the
// records: a service is down, or a format has changed. The task then keeps the next record, reports the failure, and tries it
// again every 10 seconds until it succeeds. A restart of the process begins a new count. Without PauseAfter, the operator
// continues, and reports every 1,000 consecutive failures in the log and to stream.Config.OnError. The pause and such a
// run of failures are both problems in the health of the app.
//
//	topology.OnError(topology.DeadLetter("unpaid").PauseAfter(1000))
func (p ErrorPolicy) PauseAfter(n int) ErrorPolicy {
	p.policy.PauseAfter = n
	return p
}

// ErrTemporary is wrapped by the errors of [Temporary].
var ErrTemporary = plan.ErrTemporary

// Temporary marks an error of a serde, a function or the target of a sink as a fault of the environment, such as a service that
// is down. Whatever the policy is, the record is then tried again without a limit, and never dropped. The pauses are those
// of [Retry], and begin at 100 ms if the policy has none. Temporary returns nil for nil.
func Temporary(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrTemporary, err)
}

// complaint returns what is wrong with the policy, or "".
func (p ErrorPolicy) complaint() string {
	if attempts, backoff := p.policy.Attempts, p.policy.Backoff; attempts < 0 || (attempts > 0 && backoff < time.Millisecond) {
		return fmt.Sprintf("Retry has %d attempts and pauses of %v: use at least 1 attempt and 1ms", attempts, backoff)
	}
	if n := p.policy.PauseAfter; n < 0 || (n > 0 && !p.policy.Skip) {
		return fmt.Sprintf("PauseAfter(%d) needs a positive number, and a policy that drops records: call it on Skip or DeadLetter", n)
	}
	return ""
}

// policyOf returns the policy of an operator.
func (t *Topology) policyOf(operator string, o *options) run.Policy {
	policy := t.policy
	if o.policy != nil {
		policy = *o.policy
	}
	t.complain(operator, policy.complaint())
	return policy.policy
}

// Headers that [DeadLetter] adds to those of the source record.
const (
	// HeaderOperator is the name of the operator that failed.
	HeaderOperator = plan.HeaderOperator
	// HeaderError is the text of the error.
	HeaderError = plan.HeaderError
	// HeaderTopic, HeaderPartition and HeaderOffset identify the source record. Partition and
	// offset are decimal numbers. Behind a store, topic and offset are missing.
	HeaderTopic     = plan.HeaderTopic
	HeaderPartition = plan.HeaderPartition
	HeaderOffset    = plan.HeaderOffset
	// HeaderTimestamp is the timestamp of the source record in milliseconds since the Unix epoch, as
	// a decimal number. The timestamp of the dead letter itself is the time of the failure, so the
	// retention of its topic counts from then.
	HeaderTimestamp = plan.HeaderTimestamp
	// HeaderApp is the id of the app.
	HeaderApp = plan.HeaderApp
)
