package streamtest

import (
	"errors"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/stream/internal/task"
)

// recovery is what the driver remembers of the failures of a task.
type recovery struct {
	// careful is set if the operators check each result.
	careful bool
	// attempts is how often the record has failed, or the task if known is not set.
	attempts int
	known    bool
	record   task.Record
	// resume is the time at which the record, or the task, runs again.
	resume time.Time
}

// waits reports whether the whole task waits.
func (c *recovery) waits(now time.Time) bool { return !c.known && now.Before(c.resume) }

// retry returns a task to its last commit if an app would process the records again after this error: to find the record at fault, or
// because the policy of the operator is to retry. It returns any other error.
func (d *Driver) retry(r *driven, err error) error {
	var failed *plan.OperatorError
	switch {
	case errors.Is(err, plan.ErrUnattributed) && !r.careful:
		r.careful = true
	case errors.As(err, &failed) && failed.RetryAfter > 0:
		record, known := r.Blame(err)
		if known != r.known || record != r.record {
			r.attempts = 0
		}
		r.attempts++
		r.known, r.record, r.resume = known, record, d.now.Add(failed.RetryAfter)
	default:
		return err
	}
	r.pending.records, r.calls = nil, nil
	if err := r.Rewind(r.outputs, r.careful); err != nil {
		return err
	}
	for i := range r.next {
		r.next[i] = r.Position(i)
	}
	switch {
	case r.attempts == 0:
	case r.known:
		r.RunApart(r.record, r.attempts)
	default:
		r.RunAgain(r.attempts)
	}
	return nil
}
