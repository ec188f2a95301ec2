package worker

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// withPreviousStores returns the task's sub-topology, plus the stores from before a rebuild that the task has yet to
// compare with their successors. These are restored like any other store, but never written. See [plan.Backfill.Previous].
func (t *Task) withPreviousStores(deployment *plan.Deployment, positions map[client.Partition]Position) *plan.SubTopology {
	if deployment == nil {
		return t.Sub
	}
	sub := *t.Sub
	for _, b := range deployment.BackfillsOf(t.Sub) {
		if b.Previous != nil && !t.hasBackfilled(b.Generation, positions) && !slices.Contains(sub.Stores, *b.Previous) {
			sub.Stores = append(slices.Clip(sub.Stores), *b.Previous)
		}
	}
	if len(sub.Stores) == len(t.Sub.Stores) {
		return t.Sub
	}
	return &sub
}

// hasBackfilled reports whether the task has committed all backfills of a generation.
func (t *Task) hasBackfilled(generation int64, positions map[client.Partition]Position) bool {
	hasCommitted := false
	for i, p := range t.Sources {
		saved := positions[p].Checkpoint
		if saved.Task.Commits == 0 || t.Sub.Sources[i].Redrive {
			continue
		}
		if saved.Work.Deployed.Backfilled < generation {
			return false
		}
		hasCommitted = true
	}
	return hasCommitted
}

// writesChangelog reports whether the task logs the changes to one of its stores.
func (t *Task) writesChangelog(store int) bool {
	isPrevious := store >= len(t.worker.cfg.Plan.Of(t.ID).Stores)
	return !isPrevious && !t.Sub.Stores[store].NoChangelog
}
