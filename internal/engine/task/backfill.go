package task

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/mutant"
)

// deploys tracks how far a task has caught up with its app's deploys.
//
// If a deploy adds operators downstream of a table, the task backfills them with the table's rows. It does so before it
// reads any input, and its watermarks stand still meanwhile. So the new operators get each row once, and before the
// row's first update.
type deploys struct {
	current   checkpoint.Deployed
	committed checkpoint.Deployed
	// hasCommitted is set once mergeCommitted has been called.
	hasCommitted bool
	// backfills are the unfinished backfills. The first one is in progress.
	backfills []plan.Backfill
}

func (d *deploys) isBackfilling() bool { return len(d.backfills) > 0 }

// mergeCommitted takes the state from one source's checkpoint. The sources disagree if a deploy has merged two tasks.
// Backfills then continue from the source that is furthest behind.
func (d *deploys) mergeCommitted(saved checkpoint.Deployed) {
	c := &d.committed
	switch {
	case !d.hasCommitted || saved.Backfilled < c.Backfilled:
		*c = saved
	case saved.Backfilled == c.Backfilled && saved.Table != c.Table:
		*c = checkpoint.Deployed{Backfilled: c.Backfilled}
	}
	d.hasCommitted = true
}

// beginNextBackfill moves the checkpoint to the start of the next backfill. If none is left, it marks generation as
// complete.
func (d *deploys) beginNextBackfill(generation int64) {
	d.current.Table = 0
	d.current.Next = ""
	if d.isBackfilling() {
		d.current.Table = d.backfills[0].ID()
		generation = d.backfills[0].Generation - 1
	}
	d.current.Backfilled = max(d.current.Backfilled, generation)
}

// startBackfills finds the backfills that were unfinished at the last commit.
func (t *Task) startBackfills() {
	d := &t.deploys
	d.current = d.committed
	d.backfills = nil
	deployment := t.cfg.Deployment
	if deployment == nil {
		return
	}
	isFinished := func(b plan.Backfill) bool { return b.Generation <= d.current.Backfilled }
	isInProgress := func(b plan.Backfill) bool { return b.ID() == d.current.Table }
	d.backfills = slices.DeleteFunc(deployment.BackfillsOf(t.cfg.Sub), isFinished)
	if i := slices.IndexFunc(d.backfills, isInProgress); i >= 0 {
		d.backfills = d.backfills[i:]
	} else {
		d.beginNextBackfill(deployment.Generation)
	}
	for _, s := range t.merge.sources {
		if s.committed.Work.Deployed != d.current {
			t.markDirty()
		}
	}
}

// Backfilling returns the name of the store whose rows the task is passing to new operators, or "".
func (t *Task) Backfilling() string {
	if !t.deploys.isBackfilling() {
		return ""
	}
	return t.deploys.backfills[0].Store
}

// backfill passes up to budget rows to the new operators. Like [Task.Process], it returns 0 if the task is waiting.
func (t *Task) backfill(budget int) (rows int, err error) {
	defer t.recoverTo(&err)
	if t.blocked > 0 {
		return 0, nil
	}
	t.markDirty()
	t.running = nil
	d := &t.deploys
	limit := min(max(1, budget), maxRun)
	rows, next, err := t.processor.(plan.Backfiller).Backfill(&d.backfills[0], []byte(d.current.Next), limit)
	if err != nil {
		return rows, t.wrap(err)
	}
	d.current.Next = string(next)
	if next == nil || mutant.Is(mutant.BackfillEndsEarly) {
		d.backfills = d.backfills[1:]
		d.beginNextBackfill(t.cfg.Deployment.Generation)
	}
	return max(1, rows), nil
}

// Deployment implements plan.DeployedContext.
func (c taskContext) Deployment() *plan.Deployment { return c.t.cfg.Deployment }
