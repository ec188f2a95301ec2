package query

import (
	"context"

	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// tenure is the process's relation to the app's current generation, as of one census. It is immutable.
type tenure struct {
	census transition.Census
	// hasServed is set if this census or an earlier one has named this process's program.
	hasServed    bool
	isSuperseded bool
	// isHeld is set while the process has given up its tasks for a deploy, which may already be committed.
	isHeld bool
	// outdated is closed at the next census.
	outdated chan struct{}
}

// SetCensus tells the service which program runs the app. Call it for each assignment, before the tasks move.
func (q *Service) SetCensus(census transition.Census) {
	q.directory.expire()
	q.mu.Lock()
	defer q.mu.Unlock()
	isServing := census.Program == q.cfg.Deployer.Program()
	close(q.tenure.outdated)
	q.tenure = tenure{
		census:       census,
		hasServed:    q.tenure.hasServed || isServing,
		isSuperseded: q.tenure.hasServed && !isServing && census.Program != "",
		isHeld:       isServing && !census.AllowsTasks,
		outdated:     make(chan struct{}),
	}
}

func (q *Service) currentTenure() tenure {
	q.mu.RLock()
	defer q.mu.RUnlock()
	return q.tenure
}

// awaitTenure waits until a condition holds, or returns ctx.Err().
func (q *Service) awaitTenure(ctx context.Context, condition func(tenure) bool) error {
	for t := q.currentTenure(); !condition(t); t = q.currentTenure() {
		select {
		case <-t.outdated:
		case <-q.closed:
			return ErrNotRunning
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// IsSuperseded reports whether another version is known to have taken the app over from this process.
func (q *Service) IsSuperseded() bool { return q.currentTenure().isSuperseded }

// AwaitHandover waits while a deploy holds the app. During that time, [Service.IsSuperseded] may be out of date.
func (q *Service) AwaitHandover(ctx context.Context) error {
	return q.awaitTenure(ctx, func(t tenure) bool { return !t.isHeld })
}

// UntilSuperseded returns a context for a wait that only makes sense in this program's topology.
func (q *Service) UntilSuperseded(ctx context.Context) (context.Context, context.CancelFunc) {
	return q.until(ctx, func(t tenure) bool { return t.isSuperseded })
}

// until returns a context that is canceled as soon as a condition holds.
func (q *Service) until(ctx context.Context, condition func(tenure) bool) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		if q.awaitTenure(ctx, condition) == nil {
			cancel()
		}
	}()
	return ctx, cancel
}
