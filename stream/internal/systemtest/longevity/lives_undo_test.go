package longevity

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// This file undoes deploys with the unedited previous program.

// undoAfterLoss changes an app whose input is incomplete, undoes the change, and often deploys it again.
func undoAfterLoss(l *life) {
	before := len(l.program.Deploys)
	changeAfterLoss(l)
	for range 1 + l.IntN(2) {
		if len(l.program.Deploys) <= before {
			return
		}
		l.write()
		l.fence()
		l.carryOut(l.proposeRollback(l.facts()))
	}
}

// lastHandover identifies the handover that a rollback would undo. It returns "" if there is none.
func lastHandover(m *deploy.Manifest) string {
	if m == nil || m.Previous == nil {
		return ""
	}
	return fmt.Sprint(m.Previous.ID, m.Previous.ReplacedAt)
}

// unfinishedSteps returns [generate.Facts.Unfinished].
func unfinishedSteps(m *deploy.Manifest) (steps []int) {
	if lastHandover(m) == "" {
		return nil
	}
	for _, store := range m.Previous.Unfinished {
		id, _ := generate.StepOf(store)
		steps = append(steps, id)
	}
	return steps
}

func (l *life) wasWarned(warning string) bool {
	return slices.ContainsFunc(l.lastPlan.Differences, func(d deploy.Difference) bool { return strings.HasPrefix(d.What, warning) })
}

// Each life edits its program twice, undoes the second edit, and deploys it again.
func TestRollbacksInMemory(t *testing.T) {
	runInMemory(t, seeds(t, slow.Rounds(3, 15)), returnsTwice)
}

func returnsTwice(_ memoryLife, edit int) bool { return edit >= 2 }

// checkWasWarned checks that a rollback is refused, or would be after a crash, only if the plan of the deploy before it has said so.
func (l *life) checkWasWarned(rollback *deploy.Comparison, p *proposal, facts generate.Facts) {
	if !p.Next.IsRollback() || len(facts.Unfinished) > 0 {
		return
	}
	if len(p.CaughtUp) > 0 && slices.Contains(slices.Collect(maps.Values(p.Actions)), model.Refill) {
		l.note("rollback: with a catch-up and a refill")
	}
	if l.wasWarned(deploy.Irreversible) {
		l.note(fmt.Sprintf("rollback: warned, refused %v", len(p.Refusals) > 0))
		return
	}
	if len(p.Refusals) > 0 {
		l.t.Fatal("the rollback is refused, although the last deploy's plan had no warning")
	}
	needsDrain := slices.ContainsFunc(rollback.Differences, func(d deploy.Difference) bool {
		return !d.Dropped && slices.ContainsFunc(rollback.Running.DrainablePlaces(), d.Abandons)
	})
	l.note(fmt.Sprintf("rollback: needs a drain %v", needsDrain))
	if needsDrain && !l.wasWarned(deploy.IrreversibleAfterCrash) {
		l.t.Fatal("the rollback would be refused after a crash, although the last deploy's plan had no warning")
	}
}
