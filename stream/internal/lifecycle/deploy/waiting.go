package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// An app commits a record's offset as soon as the record is safe in an internal topic or a store, even if its results
// come later. If a new plan dropped that topic or store, the record would be lost. So deploys and resets first check
// for such records.

// Place is an internal topic or a store in which records can wait.
type Place struct {
	Operator string
	// Topic is the internal topic, or the changelog of the store.
	Topic string
	// Store is nil for a topic.
	Store *ManifestStore
}

// TopicsOf returns the places' topics, skipping stores without a changelog.
func TopicsOf(places []Place) (topics []string) {
	for _, p := range places {
		if p.Topic != "" {
			topics = append(topics, p.Topic)
		}
	}
	return topics
}

// String returns a description such as `store "calls"`.
func (p Place) String() string {
	if p.Store != nil {
		return fmt.Sprintf("store %q", p.Store.Name)
	}
	return "topic " + p.Topic
}

// Drains reports whether the place empties by itself, without further input and without time having to advance.
func (p Place) Drains() bool { return p.Store == nil || p.Store.Holds == prop.HoldsCalls }

func (p Place) isPermanent() bool { return p.Store != nil && p.Store.Permanent }

// Places returns the plan's internal topics and stores in which records can wait.
func (d *Description) Places() (places []Place) {
	for _, t := range d.Repartitions {
		places = append(places, Place{Operator: t.Operator, Topic: t.Topic})
	}
	for i := range d.Stores {
		s := &d.Stores[i]
		if s.Holds != prop.HoldsNothing {
			places = append(places, Place{s.Operator, s.Changelog, s})
		}
	}
	return places
}

// DrainablePlaces returns the places that a drain empties.
func (d *Description) DrainablePlaces() []Place {
	return slices.DeleteFunc(d.Places(), func(p Place) bool { return !p.Drains() })
}

// Abandons reports whether the change would lose the records waiting in p.
func (d Difference) Abandons(p Place) bool {
	dropsContents := d.Class == Orphaned || d.Class == Incompatible || d.forgetsWaiting
	return dropsContents && !d.movesWaiting && !d.supersedesWaiting && slices.Contains(d.Topics, p.Topic)
}

// mustFinishWaiting is the advice for a change that is safe only if no records are waiting in a topic or store.
const mustFinishWaiting = "the program that you are replacing must finish the waiting records before this one takes over"

// CanAwaitDrain reports whether the change becomes safe for p once the previous program has drained on shutdown.
func (d Difference) CanAwaitDrain(p Place) bool {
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
func (c *Comparison) AbandonedPlaces() []Place {
	return slices.DeleteFunc(c.Running.Places(), func(p Place) bool { return c.Abandoning(p) == nil })
}

// Abandoning returns the first difference that abandons a place, or nil.
func (c *Comparison) Abandoning(p Place) *Difference {
	return findFunc(c.Differences, func(d Difference) bool { return d.Abandons(p) })
}

// JudgeLosses marks a difference as incompatible if it abandons a place in which records are waiting.
//
// While the old program is running, even an empty place counts, because it may no longer be empty when that program
// stops. The exception is a place that the old program will drain. The new program rechecks such a place during the
// handover.
func (c *Comparison) JudgeLosses(former Former, waiting []Place) {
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
func (d *Difference) awaitsDrain(p Place, hasRecords bool) {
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
func (s *ManifestStore) neverEmpties() bool {
	return s.Holds != prop.HoldsNothing && s.Holds != prop.HoldsCalls && s.Holds != prop.HoldsUpdates
}

// Loses records that the change would lose the records in p. The difference becomes a refusal, or a warning if the
// store is declared as dropped. why describes the records at risk.
func (d *Difference) Loses(p Place, why string) {
	if d.Dropped {
		d.store = "" // print the difference separately, so that the warning is shown
		d.isRoutine = false
		d.What += ", although " + why + ", whose results will never be written or counted downstream"
		return
	}
	d.Do = ""
	d.Choices = slices.Concat(d.Choices, d.instead, []Choice{p.finish()})
	if p.Drains() && d.Class != Incompatible { // a drain needs no edit
		d.Choices = append([]Choice{p.finish()}, d.instead...)
	}
	if d.Class == Orphaned {
		d.Choices = p.waysToRemove()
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

// finish returns the choice to finish processing the records waiting in p.
func (p Place) finish() Choice {
	const goal = "finish the waiting records"
	switch {
	case p.Drains():
		return drainFirst.Noting(UnstickAdvice(p.Topic)).To(goal, KeepsData)
	case p.Store.neverEmpties():
		return p.Store.replaceWithoutGap()
	}
	return Manual("first deploy a program that keeps the operator with UntilTimeLimit(0), and run it until the previous limit has passed").To(goal, KeepsData)
}

// drainFirst lets the previous program finish its records in flight.
var drainFirst = Command("stop the app, and run the program that you are replacing with %s (Config.Drain) until it ends", "--drain")

// waysToRemove lists the ways to remove a place in which records wait.
func (p Place) waysToRemove() []Choice {
	const giveUp = "give up the waiting records"
	if p.Store == nil {
		renamed := Manual("keep the name of its topic (see Formerly)").If("the operator was renamed")
		return []Choice{renamed, p.finish(), NewEdit(AddDropped, p.Operator, 0).To(giveUp, LosesSomeData)}
	}
	finish := p.finish()
	if p.Store.neverEmpties() {
		finish.If = "another operator replaces it"
	}
	return []Choice{p.Store.keepName(), finish, p.Store.drop().To(giveUp, LosesSomeData)}
}

// StateByInput maps each input topic to the operators whose state is computed from it. A queue or an internal topic
// counts as state only if it is listed in waiting.
func (d *Description) StateByInput(waiting []Place) map[string][]string {
	state := map[string][]string{}
	for _, o := range d.Operators {
		computed := o.State == prop.FromInputs && (o.Store == "" || find(d.Stores, o.Store) != nil) // Forget may have removed the store
		if !computed && !slices.ContainsFunc(waiting, func(p Place) bool { return p.Operator == o.Name }) {
			continue
		}
		for _, topic := range d.inputsReadAgain(o.Name) {
			state[topic] = append(state[topic], o.Name)
		}
	}
	return state
}

// inputsReadAgain returns the input topics upstream of an operator, except those whose offsets a reset preserves.
func (d *Description) inputsReadAgain(operator string) []string {
	upstream := d.walk([]string{operator}, func(o *ManifestOperator) []string { return o.Inputs })
	return slices.DeleteFunc(sourceTopics(upstream), d.Continues)
}

// Outputs lists the outputs that the app will write again after a reset, such as "topic totals" and "sink orders".
func (d *Description) Outputs() (outputs []string) {
	for _, t := range d.Topics {
		writesAgain := func(o ManifestOperator) bool { // a topic can have more writers than t.Operator
			return (o.Name == t.Operator || (o.Role == prop.Sink && o.Topic == t.Topic)) && len(d.inputsReadAgain(o.Name)) > 0
		}
		if t.Role == "sink" && slices.ContainsFunc(d.Operators, writesAgain) {
			outputs = append(outputs, "topic "+t.Topic)
		}
	}
	for _, t := range d.Repartitions {
		if t.Role == "sink" {
			outputs = append(outputs, "sink "+t.Operator)
		}
	}
	return outputs
}
