package query

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/health/monitor"
	"github.com/leatlog/leat/stream/internal/process/coalesce"
	"github.com/leatlog/leat/stream/internal/query/included"
)

// holdTime is how long a request waits for a task to reach the requested positions. After that, the caller looks up
// the owner again, in case the task has moved.
const holdTime = 250 * time.Millisecond

// Include makes a request wait until its store includes the results of the records before some input positions.
func (req *Request) Include(positions []progress.Position) {
	if len(positions) > 0 {
		req.Positions = positions
		req.arrived = map[*Service][]progress.Position{}
	}
}

// arrive waits until the records before req.Positions have made their way through the topology to the task's source
// topics. It then clears req.Positions, and sets req.After to the corresponding offsets in those topics.
func (q *Service) arrive(ctx context.Context, req *Request) error {
	if len(req.Positions) == 0 {
		return nil
	}
	all, known := req.arrived[q]
	if !known {
		ctx, cancel := q.UntilSuperseded(ctx)
		defer cancel()
		for _, at := range req.Positions {
			ends, err := q.cfg.Included.Arrive(ctx, at, q.sources(req.Task.SubTopology))
			if q.IsSuperseded() {
				return errOtherVersion
			}
			if err != nil {
				return explainWait(at, err)
			}
			all = append(all, ends...)
		}
		req.arrived[q] = all
	}
	req.Positions = nil
	req.After = slices.DeleteFunc(slices.Clone(all), func(at progress.Position) bool { return !q.mayRead(req.Task, at) })
	return nil
}

// explainWait converts an error from the [included.Tracker] to a query error, marking it as temporary if a retry
// could help.
func explainWait(at progress.Position, err error) error {
	switch {
	case errors.Is(err, coalesce.ErrClosed):
		return ErrNotRunning
	case errors.Is(err, included.ErrInvalid), errors.Is(err, client.ErrNotAuthorized):
		return err
	}
	return fmt.Errorf("%w: %s:%d:%d: %w", errBehind, at.Topic, at.Partition, at.Offset, err)
}

// sources returns the topics that a sub-topology reads.
func (q *Service) sources(sub int) []string {
	return q.cfg.Plan.SubTopologies[sub].SourceTopics(q.cfg.App)
}

// hold waits up to holdTime for a local task's stores to reach the positions in req.After.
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

// mayRead reports whether a task might read the partition of at. After a rescale, a task also reads a lower-numbered
// partition of its inputs. See [checkpoint.Split].
func (q *Service) mayRead(task plan.TaskID, at progress.Position) bool {
	isInput := func(s plan.Source) bool { return !s.Internal && s.Name == at.Topic }
	return at.Partition == task.Partition || (at.Partition < task.Partition && slices.ContainsFunc(q.cfg.Plan.Of(task).Sources, isInput))
}
