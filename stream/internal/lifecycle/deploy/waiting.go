package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// An app commits a record's offset as soon as the record is safe in an internal topic or a store, even if its results
// come later. If a new plan dropped that topic or store, the record would be lost. So deploys and resets first check
// for such records.

// Abandons reports whether the change would lose the records waiting in p.
func (d Difference) Abandons(p manifest.WaitingPlace) bool {
	dropsContents := d.Class == Orphaned || d.Class == Incompatible || d.forgetsWaiting
	return dropsContents && !d.movesWaiting && !d.supersedesWaiting && slices.Contains(d.Topics, p.Topic)
}

// mustFinishWaiting is the advice for a change that is safe only if no records are waiting in a topic or store.
const mustFinishWaiting = "the program that you are replacing must finish the waiting records before this one takes over"

// CanAwaitDrain reports whether the change becomes safe for p once the previous program has drained on shutdown.
func (d Difference) CanAwaitDrain(p manifest.WaitingPlace) bool {
	return p.Drains() && d.Class != Incompatible && !d.needsManualDrain && !d.Dropped
}

// Former says what a new program can expect from the processes of the old one.
type Former int

const (
	// FormerStopped means that the old program can commit nothing more.
	FormerStopped Former = iota
	// formerWillDrain means that the old program will try to drain before the new one takes over.
	formerWillDrain
	// formerRuns means that the new program would get tasks without a drain.
	formerRuns
)

// FormerRunning describes an old program that is running. Set restructures if the programs' structures differ, so that the new
// one needs a handover.
func FormerRunning(restructures bool) Former {
	if restructures {
		return formerWillDrain
	}
	return formerRuns
}

// AbandonedPlaces returns the running program's places whose waiting records the deploy would lose.
func (c *Comparison) AbandonedPlaces() []manifest.WaitingPlace {
	return slices.DeleteFunc(c.Running.WaitingPlaces(), func(p manifest.WaitingPlace) bool { return c.Abandoning(p) == nil })
}

// Abandoning returns the first difference that abandons a place, or nil.
func (c *Comparison) Abandoning(p manifest.WaitingPlace) *Difference {
	return findFunc(c.Differences, func(d Difference) bool { return d.Abandons(p) })
}

// JudgeLosses marks a difference as incompatible if it abandons a place in which records are waiting.
//
// While the old program is running, even an empty place counts, because it may no longer be empty when that program
// stops. The exception is a place that the old program will drain. The new program rechecks such a place during the
// handover.
func (c *Comparison) JudgeLosses(former Former, waiting []manifest.WaitingPlace) {
	for _, p := range c.AbandonedPlaces() {
		switch d := c.Abandoning(p); {
		case former == formerWillDrain && d.CanAwaitDrain(p):
			d.awaitsDrain(p, slices.Contains(waiting, p))
		case slices.Contains(waiting, p):
			d.Loses(p, "unfinished records wait in it")
		case former != FormerStopped && d.Class != Incompatible:
			d.Loses(p, "the app is running and can leave unfinished records in it (a process counts until its session ends)")
		}
	}
}

// awaitsDrain adds a note that p will be checked after the old processes have stopped. If p has records now, the note
// is shown even for a routine change, because the old program may be stuck on one of them.
func (d *Difference) awaitsDrain(p manifest.WaitingPlace, hasRecords bool) {
	if d.isRoutine && hasRecords {
		d.isRoutine = false
		d.Do = UnstickAdvice(p.Topic)
	}
	d.isRoutine = d.isRoutine && d.Class != Orphaned
	d.store = "" // print the difference separately, so that the note is shown
	d.What += fmt.Sprintf("; the program will wait until the running processes have drained, "+
		"and will refuse to start if records remain in %s", p)
}

// neverEmpties reports whether records can wait in a store for as long as its operator has input. In contrast, a drain
// finishes calls, and a time limit of zero releases suppressed updates.
func neverEmpties(s *manifest.Store) bool {
	return s.Holds != prop.HoldsNothing && s.Holds != prop.HoldsCalls && s.Holds != prop.HoldsUpdates
}

// Loses records that the change would lose the records in p. The difference becomes a refusal, or a warning if the
// store is declared as dropped. why describes the records at risk.
func (d *Difference) Loses(p manifest.WaitingPlace, why string) {
	if d.Dropped {
		d.store = "" // print the difference separately, so that the warning is shown
		d.isRoutine = false
		d.What += ", although " + why + ", whose results will never be written or counted downstream"
		return
	}
	d.Do = ""
	d.Choices = slices.Concat(d.Choices, d.instead, []Choice{finishWaiting(p)})
	if p.Drains() && d.Class != Incompatible { // a drain needs no edit
		d.Choices = append([]Choice{finishWaiting(p)}, d.instead...)
	}
	if d.Class == Orphaned {
		d.Choices = waysToRemove(p)
		d.Reason = Removed
	}
	if d.needsManualDrain {
		why += ", and newer records with the same keys could reach the target first"
	}
	d.Class = Incompatible
	d.What += ", but " + why
}

// UnstickAdvice says what to do if the running program can't finish the records in one of its topics.
func UnstickAdvice(topic string) string {
	if plan.IsSinkTopic(topic) {
		return "if the sink's target rejects those records, repair the target, for example by adding a missing column"
	}
	return "if that program fails on a record, first deploy only the fixed function"
}

// finishWaiting returns the choice to finish processing the records waiting in p.
func finishWaiting(p manifest.WaitingPlace) Choice {
	const goal = "finish the waiting records"
	switch {
	case p.Drains():
		return drainFirst.Noting(UnstickAdvice(p.Topic)).To(goal, KeepsData)
	case neverEmpties(p.Store):
		return replaceWithoutGap(p.Store)
	}
	return Manual("first deploy a program that keeps the operator with UntilTimeLimit(0), and run it until the previous limit has passed").To(goal, KeepsData)
}

// drainFirst lets the previous program finish its records in flight.
var drainFirst = Command("stop the app, and run the program that you are replacing with %s (Config.Drain) until it ends", "--drain")

// waysToRemove lists the ways to remove a place in which records wait.
func waysToRemove(p manifest.WaitingPlace) []Choice {
	const giveUp = "give up the waiting records"
	if p.Store == nil {
		renamed := Manual("keep the name of its topic (see Formerly)").If("the operator was renamed")
		return []Choice{renamed, finishWaiting(p), NewEdit(AddDropped, p.Operator, 0).To(giveUp, LosesSomeData)}
	}
	finish := finishWaiting(p)
	if neverEmpties(p.Store) {
		finish.If = "another operator replaces it"
	}
	return []Choice{keepName(p.Store), finish, dropEdit(p.Store).To(giveUp, LosesSomeData)}
}
