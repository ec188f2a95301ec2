package query

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/coalesce"
	"github.com/leatlog/leat/stream/internal/monitor"
	"github.com/leatlog/leat/stream/internal/pause"
	"github.com/leatlog/leat/stream/report"
)

const (
	// holdTime is how long a task holds a request whose positions it lacks. Then the caller looks for the owner again, because
	// the task may have moved.
	holdTime = 250 * time.Millisecond
	// ownerPatience is how long a request with positions looks for an owner that answers. It covers the failover of a process.
	// The limit is for an owner that cannot be asked at all, because it has no query port.
	ownerPatience = 30 * time.Second
	// longestRetryPause limits the pause between two attempts.
	longestRetryPause = 100 * time.Millisecond
)

// errBehind means that a store does not include the positions of a request yet.
var errBehind = errors.New("stream: the store does not include the position yet")

// Arrive waits until the results of the records before a position are in the sources of a sub-topology. It returns the positions
// for Request.After.
func (q *Service) Arrive(ctx context.Context, at progress.Position, sub int) ([]progress.Position, error) {
	var sources []string
	for _, s := range q.cfg.Plan.SubTopologies[sub].Sources {
		sources = append(sources, s.FullName(q.cfg.App))
	}
	ends, err := q.cfg.Included.Arrive(ctx, at, sources)
	if errors.Is(err, coalesce.ErrClosed) {
		return nil, ErrNotRunning
	}
	return ends, err
}

// hold waits for a short time until the stores of a task in this process include the positions of a request.
func hold(ctx context.Context, t *monitor.RunningTask, req Request) error {
	if len(req.After) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, holdTime)
	defer cancel()
	for _, at := range req.After {
		if applied, ok := t.AwaitApplied(ctx, client.Partition{Topic: at.Topic, Partition: at.Partition}, at.Offset); !ok {
			return fmt.Errorf("%w: task %s has processed topic %q up to offset %d, and not yet up to %d", errBehind, req.Task, at.Topic, applied, at.Offset)
		}
	}
	return nil
}

// mayRead reports whether a task can have to process the records before a position. After a rescale, it also reads a lower partition
// of its inputs, see [checkpoint.Split].
func (q *Service) mayRead(task plan.TaskID, at progress.Position) bool {
	isInput := func(s plan.Source) bool { return !s.Internal && s.Name == at.Topic }
	return at.Partition == task.Partition || (at.Partition < task.Partition && slices.ContainsFunc(q.cfg.Plan.Of(task).Sources, isInput))
}

// patientPage repeats a request with positions until the store includes them, also while its task moves or is restored.
func (q *Service) patientPage(ctx context.Context, req Request) (Page, error) {
	req.After = slices.DeleteFunc(slices.Clone(req.After), func(at progress.Position) bool { return !q.mayRead(req.Task, at) })
	var last error
	answered := time.Now()
	for wait := time.Millisecond; ; wait = min(2*wait, longestRetryPause) {
		p, err := q.page(ctx, req)
		switch {
		case err == nil:
			return p, nil
		case q.closed.Load():
			return p, ErrNotRunning
		case ctx.Err() != nil && last != nil && errors.Is(err, ctx.Err()):
			return p, fmt.Errorf("%w: %w", last, ctx.Err())
		case errors.Is(err, errBehind), errors.Is(err, ErrRestoring):
			answered = time.Now()
		case req.Here, time.Since(answered) > ownerPatience, !errors.Is(err, report.ErrNotOwner) && !errors.Is(err, ErrUnreachable):
			return p, err
		}
		last = err
		if !pause.For(ctx, wait) {
			return p, fmt.Errorf("%w: %w", last, ctx.Err())
		}
	}
}
