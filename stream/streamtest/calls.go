package streamtest

import (
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
)

// dueCall is a call of an operator, and the time on the driver's clock at which it runs.
type dueCall struct {
	plan.Call
	at time.Time
}

// runCalls runs the calls of a task that are due, one after the other.
func (d *Driver) runCalls(r *driven) error {
	for {
		i := slices.IndexFunc(r.calls, func(c dueCall) bool { return !d.now.Before(c.at) })
		if i < 0 {
			return nil
		}
		call := r.calls[i]
		r.calls = slices.Delete(r.calls, i, i+1)
		ctx, cancel := context.WithTimeout(context.Background(), call.Timeout)
		result := call.Run(ctx)
		cancel()
		if err := r.Finish(call.Work, result); err != nil {
			return err
		}
	}
}
