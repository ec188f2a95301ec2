package query

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/report"
)

// A process that waits for a cutover reports ready, so it gets queries although it has no tasks. Those queries can't
// simply wait, because a rolling deploy may take minutes. Where their rows come from depends on the store:
//
//   - A store that the deploy keeps is read from the previous version's processes. The start has checked that
//     this program can decode their rows.
//   - A store that the deploy rebuilds or migrates is read from the rebuild, once that has nearly caught up.
//   - A store that starts empty doesn't exist yet, so its queries do wait for the cutover.
//   - During a rescale, the topology doesn't change, so every store is read from the previous partitions.

// beforeJoining makes one attempt to answer a request in a process that the app's group hasn't admitted yet.
func (q *Service) beforeJoining(ctx context.Context, req Request, ask func(context.Context, Request) (Page, error)) (page Page, err error) {
	if req.Here {
		if q.cfg.Health().WaitsForOthers { // the other version owns every task
			return page, &report.NotOwnerError{Task: req.Task}
		}
		return page, ErrStarting
	}
	for _, at := range req.Positions {
		if err := q.cfg.Included.Check(ctx, at); err != nil {
			return page, explainWait(at, err)
		}
	}
	// Whoever answers may read fewer topics than this program, so pass on only the positions that can affect the store.
	req.Positions = slices.DeleteFunc(slices.Clone(req.Positions), func(at progress.Position) bool {
		return len(q.flow.Stages(at.Topic, q.sources(req.Task.SubTopology))) == 0
	})
	page, err = ask(ctx, req)
	if err == nil || errors.Is(err, ErrStale) || errors.Is(err, errRescaled) || errors.Is(err, ctx.Err()) {
		return page, err
	}
	// Don't wrap the cause, so that the query is retried. Even a permanent error from the other version will go away once
	// this version takes over.
	return page, fmt.Errorf("%w: %s", errNotJoined, err.Error())
}

func (q *Service) askRebuildOrMember(ctx context.Context, req Request) (Page, error) {
	rebuild := q.cfg.Rebuild(req.Store)
	if rebuild == nil {
		return q.askAnyMember(ctx, req)
	}
	for _, at := range req.Positions {
		for input := range rebuild.flow {
			if isIndirect := len(q.flow.Stages(at.Topic, []string{input})) > 1; isIndirect {
				return Page{}, fmt.Errorf("a rebuild can't follow a position through the app's own output topic %q", input)
			}
		}
	}
	req.Route = ToPartition // the rebuild writes this process's partitions, and the request is already addressed to one
	req.partitionCount = 0
	return rebuild.attempt(ctx, req)
}
