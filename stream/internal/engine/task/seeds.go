package task

import "github.com/leatlog/leat/internal/plan"

// In a rollback's rebuild, a task first copies retired stores into its own, see [plan.Backfill.CopiesTo]. That happens behind
// the operators' backs. So they don't run until the copies are complete, and are then created again.

// isCopying reports whether the task has yet to finish such a copy.
func (t *Task) isCopying() bool {
	return len(t.deploys.backfills) > 0 && t.deploys.backfills[0].CopiesTo != ""
}

// reopenOperators replaces operators that haven't processed anything, so that they read their stores again.
func (t *Task) reopenOperators() error {
	if err := t.closeOperators(); err != nil {
		return t.wrap(err)
	}
	return t.openOperators()
}

// isInCopiedRows reports whether the copied stores already include one of the source's records. They include all records
// from before a rescale.
func (s *source) isInCopiedRows(offset int64, turn plan.Turn) bool {
	return s.cut.included != nil && (s.inherits() || s.cut.included.Includes(offset, turn))
}
