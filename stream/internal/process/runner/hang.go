package runner

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
)

// ErrHung means that a worker was abandoned. Go can't end its goroutine, so the worker may still use its stores.
var ErrHung = errors.New("a function does not return")

const (
	// probeInterval is how often a stopping process checks that its workers respond.
	probeInterval = time.Second
	// hangMargin is how long after Config.StopTimeout a worker counts as hung. The margin gives a worker that was only
	// waiting for the cluster time to be interrupted and return.
	hangMargin = 10 * time.Second
)

// AbandonIfHung watches the worker during a stop, until ctx ends. If the worker stays inside a task for too long, AbandonIfHung
// prevents further commits and releases everyone who waits for the worker. Call it only once.
func (r *Runner) AbandonIfHung(ctx context.Context) {
	var responded atomic.Bool
	var silence time.Duration
	for pause.For(ctx, probeInterval) {
		silence += probeInterval
		if responded.Swap(false) {
			silence = 0
		}
		if id, trace := r.Busy(); trace != nil && silence >= r.cfg.StopTimeout+hangMargin {
			r.hang = hangError(id, trace().Location)
			r.interrupt()
			close(r.abandoned)
			return
		}
		r.do(func() { responded.Store(true) })
	}
}

func hangError(id plan.TaskID, at plan.Location) error {
	where := fmt.Sprintf("task %s is stuck", id)
	if at.Operator != "" {
		where += fmt.Sprintf(" in operator %q", at.Operator)
	}
	if at.Topic != "" {
		where += fmt.Sprintf(" on topic %s, offset %d", at.Topic, at.Offset)
	}
	return fmt.Errorf("stopped without a last commit, because %s: %w: fix the function or give its calls a timeout, "+
		"because the next start will repeat that work", where, ErrHung)
}
