package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
)

// A previous store is a table's store from before a rebuild. A task compares it with the rebuilt store to correct the
// table's outputs; see [plan.Backfill.Previous]. It is restored like any other store, but never written. The exception is a
// store of [plan.Collected] results, from which the task deletes each row that the output no longer needs. The store for
// a [plan.Resend.Survey] is opened and removed in the same way.

// storeFiles is a [state.Backend] that can manage the files of closed stores.
type storeFiles interface {
	Held(task, store string) (state.Position, bool)
	Rename(task, from, to string) error
	Remove(task, store string) error
}

// backfillsIn returns a task's backfills. deployment may be nil.
func (c *Config) backfillsIn(id plan.TaskID, deployment *plan.Deployment) []plan.Backfill {
	return deployment.BackfillsIn(c.Plan.Of(id), id.Partition)
}

// WithPreviousStores returns a task's sub-topology, plus the previous stores that the task still needs if it resumes at
// the given positions.
func (c *Config) WithPreviousStores(id plan.TaskID, deployment *plan.Deployment, positions map[client.Partition]Position) *plan.SubTopology {
	sub := c.Plan.Of(id)
	for _, b := range c.backfillsIn(id, deployment) {
		for _, spec := range b.TemporaryStores() {
			if !c.hasBackfilled(id, b.Generation, positions) && !slices.Contains(sub.Stores, spec) {
				sub = new(*sub)
				sub.Stores = append(slices.Clip(sub.Stores), spec)
			}
		}
	}
	return sub
}

// hasBackfilled reports whether a task has committed all backfills of a generation.
func (c *Config) hasBackfilled(id plan.TaskID, generation int64, positions map[client.Partition]Position) bool {
	hasCommitted := false
	for _, topic := range c.Plan.Of(id).TopicsWithoutRedrives(c.App) {
		saved := positions[client.Partition{Topic: topic, Partition: id.Partition}].Checkpoint
		if saved.Task.Commits == 0 {
			continue
		}
		if saved.Work.Deployed.Backfilled < generation {
			return false
		}
		hasCommitted = true
	}
	return hasCommitted
}

// SetAsidePreviousStores saves a restore of the previous stores among needed, if the previous program has left their
// files under the tables' own names. Call it before opening the rebuilt stores, which would clear those files.
func (c *Config) SetAsidePreviousStores(ctx context.Context, id plan.TaskID, deployment *plan.Deployment, needed []state.Spec) error {
	for _, b := range c.backfillsIn(id, deployment) {
		if b.Previous == nil {
			continue
		}
		files, hasFiles := c.Backend(*b.Previous).(storeFiles)
		if !hasFiles || !slices.Contains(needed, *b.Previous) || b.Previous.ValueFormat == plan.FormerKeys || b.Collected != nil {
			continue
		}
		held, isHeld := files.Held(id.String(), b.Store)
		if !isHeld || held.Log.Topic == [16]byte{} { // without a topic ID, the files could belong to either store
			continue
		}
		bounds, err := c.bounds(ctx, id, *b.Previous)
		if err == nil && held.Log == bounds.Log {
			err = files.Rename(id.String(), b.Store, b.Previous.Name)
		}
		if err != nil {
			return fmt.Errorf("store %q: %w", b.Previous.Name, err)
		}
	}
	return nil
}

// RemovePreviousStores removes the files of a task's previous stores, except for those in needed. They must be closed.
func (c *Config) RemovePreviousStores(id plan.TaskID, deployment *plan.Deployment, needed []state.Spec) error {
	var failed []error
	for _, b := range c.backfillsIn(id, deployment) {
		for _, spec := range b.TemporaryStores() {
			if files, hasFiles := c.Backend(spec).(storeFiles); hasFiles && !slices.Contains(needed, spec) {
				failed = append(failed, files.Remove(id.String(), spec.Name))
			}
		}
	}
	return errors.Join(failed...)
}

// releasePreviousStores closes and removes the previous stores if the task has finished its backfills. Call it directly
// after a commit.
func (t *Task) releasePreviousStores() {
	cfg := t.worker.cfg
	sub := cfg.Plan.Of(t.ID)
	own := len(sub.Stores)
	if len(t.Stores) == own || t.Operators.Backfilling() != "" || t.Operators.Correcting() != "" {
		return
	}
	previous := t.Stores[own:]
	t.Operators.KeepStores(sub)
	t.Sub = sub
	t.Stores = t.Stores[:own]
	t.changelogs = t.changelogs[:own]
	t.forecasts = t.forecasts[:own]

	t.background(func(context.Context) error { // deleting a large store would hold up the worker
		var failed []error
		for _, s := range previous {
			failed = append(failed, s.Engine().Clear(), s.Close())
		}
		failed = append(failed, cfg.RemovePreviousStores(t.ID, t.found.deployment, nil))
		if err := errors.Join(failed...); err != nil {
			t.warnOfLeftovers(err)
		}
		return nil
	})
}

func (t *Task) warnOfLeftovers(err error) {
	t.worker.log.Warn().Err(err).Stringer("task", t.ID).Msg("a store from before a rebuild couldn't be removed; it only takes up disk space")
}

// writesChangelog reports whether the task logs the changes to one of its stores.
func (t *Task) writesChangelog(store int) bool {
	spec := t.Sub.Stores[store]
	if isPrevious := store >= len(t.worker.cfg.Plan.Of(t.ID).Stores); isPrevious {
		return slices.ContainsFunc(t.found.deployment.Backfills, func(b plan.Backfill) bool { return b.Collected != nil && b.Store == spec.Name })
	}
	return !spec.NoChangelog
}
