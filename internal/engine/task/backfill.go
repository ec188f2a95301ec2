package task

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/mutant"
)

// deploys is the part of a task that follows the deploys of its app, see deploy.go in package plan.
//
// A task does its backfills before it reads any input, and its watermarks stand still meanwhile. So the new operators get each row once,
// and before its first update.
type deploys struct {
	// deployed is the present state, and settledDeployed that of the last commit. begun is set once a source has had one.
	deployed, settledDeployed checkpoint.Deployed
	begun                     bool
	// backfills are those that the task has yet to finish.
	backfills []plan.Backfill
}

// beginDeployed takes the metadata of a source. Its sources differ if a deploy has merged two tasks. Then the one that is behind counts.
func (t *Task) beginDeployed(q *queue, n *checkpoint.Checkpoint) {
	q.committedDeployed = n.Work.Deployed
	if n.Task.Commits == 0 || q.source.Redrive {
		return
	}
	d := &t.settledDeployed
	fields := max(d.Fields, n.Work.Deployed.Fields)
	if !t.begun || n.Work.Deployed.Backfilled < d.Backfilled {
		*d = n.Work.Deployed
	} else if n.Work.Deployed.Backfilled == d.Backfilled && n.Work.Deployed.Table != d.Table {
		d.Table, d.Next = 0, ""
	}
	d.Fields, t.begun = fields, true
}

// startDeployed finds the backfills that the last commit has left.
func (t *Task) startDeployed() error {
	t.deployed, t.backfills = t.settledDeployed, nil
	deployment := t.cfg.Deployment
	if deployment == nil {
		return nil
	}
	if t.deployed.Fields > deployment.Generation {
		return fmt.Errorf("a later program has added fields to the values in its stores, and this one would erase them: " +
			"replace this process by that program, or see docs/guides/change.md for a rollback")
	}
	t.backfills = slices.DeleteFunc(deployment.BackfillsOf(t.cfg.Sub), func(b plan.Backfill) bool { return b.Generation <= t.deployed.Backfilled })
	if at := slices.IndexFunc(t.backfills, func(b plan.Backfill) bool { return b.ID() == t.deployed.Table }); at >= 0 {
		t.backfills = t.backfills[at:]
	} else {
		t.nextBackfill()
	}
	t.dirty = t.dirty || slices.ContainsFunc(t.queues, func(q queue) bool { return q.reads && q.committedDeployed != t.deployed })
	return nil
}

// nextBackfill notes that the task has done all but those in t.backfills.
func (t *Task) nextBackfill() {
	d, done := &t.deployed, t.cfg.Deployment.Generation
	if d.Table, d.Next = 0, ""; len(t.backfills) > 0 {
		d.Table, done = t.backfills[0].ID(), t.backfills[0].Generation-1
	}
	d.Backfilled = max(d.Backfilled, done)
}

// Backfilling returns the store whose rows the task is passing to new operators, or "".
func (t *Task) Backfilling() string {
	if len(t.backfills) == 0 {
		return ""
	}
	return t.backfills[0].Store
}

// backfill is [Task.Process] while the task has backfills.
func (t *Task) backfill(budget int) (rows int, err error) {
	defer t.recoverTo(&err)
	if t.blocked > 0 {
		return 0, nil
	}
	t.dirty, t.running = true, nil
	rows, next, err := t.processor.(plan.Backfiller).Backfill(&t.backfills[0], []byte(t.deployed.Next), min(max(1, budget), maxRun))
	if err != nil {
		return rows, t.wrap(err)
	}
	if t.deployed.Next = string(next); next == nil || mutant.Is(mutant.BackfillEndsEarly) {
		t.backfills = t.backfills[1:]
		t.nextBackfill()
	}
	return max(1, rows), nil
}

// Wrote tells the task that the next commit changes its stores. From then on these can have the fields of this program.
func (t *Task) Wrote() {
	for i := 0; i < len(t.cfg.Sub.Stores) && t.cfg.Deployment != nil; i++ {
		t.deployed.Fields = max(t.deployed.Fields, t.cfg.Deployment.Fields[t.cfg.Sub.Stores[i].Name])
	}
}

// Deployment implements plan.DeployedContext.
func (c taskContext) Deployment() *plan.Deployment { return c.t.cfg.Deployment }
