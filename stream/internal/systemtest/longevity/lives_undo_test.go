package longevity

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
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
		facts := l.facts()
		p := l.proposeRollback(facts)
		if p != nil && p.Next.IsRollback() && len(facts.Unfinished) == 0 {
			l.checkWasRefusalPredicted(l.comparePlan(p.Next))
		}
		l.carryOut(p)
	}
}

// lastHandover identifies the handover that a rollback would undo. It returns "" if there is none.
func lastHandover(m *manifest.Manifest) string {
	if m == nil || m.Previous == nil {
		return ""
	}
	return fmt.Sprint(m.Previous.ID, m.Previous.ReplacedAt)
}

// unfinishedSteps returns [generate.Facts.Unfinished].
func unfinishedSteps(m *manifest.Manifest) (steps []int) {
	if lastHandover(m) == "" {
		return nil
	}
	for _, store := range m.Previous.Unfinished {
		id, _ := generate.StepOf(store)
		steps = append(steps, id)
	}
	return steps
}

// Each life edits its program twice, undoes the second edit, and deploys it again.
func TestRollbacksInMemory(t *testing.T) {
	slow.Extra(t)
	runInMemory(t, seeds(t, slow.Rounds(3, 15)), returnsTwice)
}

func returnsTwice(_ memoryLife, edit int) bool { return edit >= 2 }

// checkWasRefusalPredicted checks that the rollback of a running program is refused if, and only if, its plan has said so.
func (l *life) checkWasRefusalPredicted(rollback *deploy.Comparison) {
	l.note("rollback: " + string(l.lastPlan.Rollback))
	if isRefused := deploy.ClassOf(rollback.Differences) == deploy.Incompatible; isRefused != (l.lastPlan.Rollback == deploy.RollbackRefused) {
		l.t.Fatalf("the last deploy's verdict on a rollback was %q, but the rollback's plan is:\n%v", l.lastPlan.Rollback, rollback)
	}
}

// checkVerdict checks that a rollback turns out exactly as the plan of the deploy before it has said.
func (m memoryLife) checkVerdict(p *proposal, facts generate.Facts) {
	if !p.Next.IsRollback() || len(facts.Unfinished) > 0 || slices.Contains(p.what, wayOut) {
		return
	}
	if len(p.CaughtUp) > 0 && slices.Contains(slices.Collect(maps.Values(p.Actions)), model.Refill) {
		m.note("rollback: with a catch-up and a refill")
	}
	rollback := m.compare(p.Next)
	needsDrain := slices.ContainsFunc(rollback.Differences, func(d deploy.Difference) bool {
		return !d.Dropped && slices.ContainsFunc(rollback.Running.DrainablePlaces(), d.Abandons)
	})
	if needsDrain && m.lastPlan.Rollback == deploy.RollbackWorks {
		m.t.Fatal("the rollback would be refused after a crash, although the last deploy's plan didn't say so")
	}
	rollback.JudgeLosses(deploy.FormerRunning(true), nil)
	m.checkWasRefusalPredicted(rollback)
	startsEmpty := func(d deploy.Decision) bool { return d.Action == deploy.StartEmpty }
	keepsResults := func(d deploy.Decision) bool { return d.Action == deploy.Continue }
	isIncomplete := slices.ContainsFunc(rollback.Decisions, startsEmpty) || slices.ContainsFunc(rollback.Outputs, keepsResults)
	if m.lastPlan.Rollback == deploy.RollbackIncomplete && !isIncomplete {
		m.t.Fatalf("the rollback is complete, although the last deploy's plan had a warning:\n%v", rollback)
	}
}
