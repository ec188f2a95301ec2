package generate

import (
	"reflect"
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// This file predicts what happens if the previous program returns.

const unclearCatchUp = "a catch-up whose input the model can't tell"

// looksLike reports whether two programs differ at most in their functions.
func looksLike(a, b model.Program) bool {
	return slices.EqualFunc(a, b, func(x, y model.Step) bool {
		x.Salt = y.Salt
		x.Mark = y.Mark
		x.CompleteFrom = y.CompleteFrom
		return reflect.DeepEqual(x, y)
	})
}

func (o *oracle) lastDeploy() model.Deploy { return o.running.Deploys[len(o.running.Deploys)-1] }

// ranBefore reports whether the new program is the one that the last deploy has replaced.
func (o *oracle) ranBefore() bool {
	isFromNew := func(d model.Deploy) bool { return looksLike(d.From, o.new.steps) }
	if o.PreviousIsGone || looksLike(o.old.steps, o.new.steps) || !slices.ContainsFunc(o.running.Deploys, isFromNew) {
		return false
	}
	last := o.lastDeploy()
	mayHaveHadNoHandover := !isFromNew(last) && len(last.Actions) == 0
	o.exemptIf(mayHaveHadNoHandover || o.running.previous.migrations != o.Next.Migrations, "an earlier program that may count as the previous one")
	return isFromNew(last)
}

// chooseDecisions decides about the stores. A rollback prefers to catch up, and a version that was rolled back prefers not to.
// As a last resort, a rollback refills the derived tables from those that catch up.
func (o *oracle) chooseDecisions() {
	ranBefore := o.ranBefore()
	isRollback := ranBefore && !o.running.previous.wasUndone
	o.Next.previous = previousProgram{wasUndone: isRollback, startedLate: o.running.startedLate, migrations: o.running.Migrations, dropped: o.running.Dropped}
	o.Next.previous.resizedAt = o.running.resizedAt
	attempt := func(catchesUp, refillsDerived bool) *oracle {
		trial := *o
		trial.Actions = map[int]model.Action{}
		trial.Refusals = map[Reason][]int{}
		trial.returns = isRollback || catchesUp
		if catchesUp {
			trial.decideCatchUps(refillsDerived)
		}
		trial.decideStores()
		return &trial
	}
	chosen := attempt(isRollback, false)
	if ranBefore && chosen.Exempt == "" && chosen.shortfall() > 0 {
		if other := attempt(!isRollback, false); other.Exempt != "" || other.shortfall() < chosen.shortfall() {
			chosen = other
		}
	}
	if isRollback && chosen.Exempt == "" && chosen.shortfall() == 2 {
		if other := attempt(true, true); other.Exempt != "" || (other.shortfall() < 2 && other.derivedTablesAgree()) {
			chosen = other
		}
	}
	*o = *chosen
}

// derivedTablesAgree reports whether the tables that derive from a step that catches up will match its rows.
func (o *oracle) derivedTablesAgree() bool {
	g := o.new
	for _, id := range o.CaughtUp {
		for _, derived := range except(g.together(id), o.CaughtUp) {
			if !o.isRefilled(derived) || g.is(id, model.ToVersionedTable) {
				return false
			}
		}
	}
	return true
}

// shortfall is 2 if a store is refused, 1 if one starts empty because it can't be rebuilt, and otherwise 0.
func (o *oracle) shortfall() int {
	switch {
	case len(o.Refusals[NotExact]) > 0:
		return 2
	case slices.ContainsFunc(o.notRebuilt, o.isStarted):
		return 1
	}
	return 0
}

// wasRetired reports whether the last deploy has removed or replaced a step's store.
func (o *oracle) wasRetired(id int) bool {
	return !o.old.has(id) || o.lastDeploy().Actions[id] != model.Keep
}

func (o *oracle) isCaughtUp(id int) bool { return slices.Contains(o.CaughtUp, id) }

// seeded returns the steps that catch up, and the stores that feed them.
func (o *oracle) seeded() []int { return where(reach(o.new.senders, o.CaughtUp...), o.new.hasStore) }

// hasSnapshot reports whether a step is a Distinct or a stream join that the last deploy has kept upstream of a retired store.
func (o *oracle) hasSnapshot(id int) bool {
	g := o.new
	return g.is(id, model.Distinct, model.JoinStreams) && !o.wasRetired(id) && slices.ContainsFunc(where(g.downstream(id), g.hasState), o.wasRetired)
}

func (o *oracle) decideCatchUps(refillsDerived bool) {
	g := o.new
	var awaitRefill []int
	if refillsDerived {
		awaitRefill = g.all(g.canBeFilled)
	}
	o.CaughtUp = except(where(g.all(g.hasState), o.wasRetired), awaitRefill)
	for before := -1; len(o.CaughtUp) != before; {
		before = len(o.CaughtUp)
		o.CaughtUp = where(o.CaughtUp, func(id int) bool {
			partners := except(g.together(id), awaitRefill)
			return len(except(partners, o.CaughtUp)) == 0 && o.canCatchUp(id)
		})
	}
	o.exemptIf(o.lacksCurrentRows(o.CaughtUp), unclearCatchUp)
	o.assign(model.Rebuild, o.CaughtUp)
}

func (o *oracle) canCatchUp(id int) bool {
	g := o.new
	feeders := reach(g.senders, id)
	if slices.Contains(o.Unfinished, id) || !o.isReplayable(g, feeders) || o.isNarrowed(id) || o.missesOrRepeats(id, o.CaughtUp) {
		return false
	}
	for _, from := range except(where(reach(g.inputs, id), g.hasStore), o.CaughtUp) {
		isFeeder := slices.Contains(feeders, from)
		switch {
		case overlap(reach(g.inputs, from), o.CaughtUp):
			return false
		case isFeeder && (!g.is(from, model.Distinct, model.JoinStreams) || o.isOutdated(from)):
			return false
		case isFeeder && o.hasOtherUnmatched(from):
			return false
		case !isFeeder && (slices.ContainsFunc(reach(g.inputs, from), o.hasSnapshot) || !o.hasHistory(g, []int{from})):
			return false
		}
	}
	ownInput := *o
	ownInput.Compacted = where(o.Compacted, func(source int) bool { return slices.Contains(feeders, source) })
	return !ownInput.suffersFromCompaction(g, id) && !slices.ContainsFunc(g.sources(id), o.hasLostSinceDeploy)
}

// hasLostSinceDeploy reports whether retention has deleted a record that arrived after the last deploy.
func (o *oracle) hasLostSinceDeploy(source int) bool {
	lostAfter := func(at int64) bool {
		return slices.Contains(o.Truncated, source) && slices.ContainsFunc(model.Turns(o.new.steps, o.Written), func(t model.Turn) bool {
			return t.Source == source && t.At > at && !slices.Contains(o.Retained, t.Event)
		})
	}
	isLost := lostAfter(o.lastDeploy().At)
	late, wasUnderLoad := o.running.latest[len(o.running.Deploys)-1]
	o.exemptIf(wasUnderLoad && lostAfter(late.At) != isLost, unclearCatchUp)
	return isLost
}

// mayStartAgain reports whether a version that was rolled back returns with a store that it had started empty.
func (o *oracle) mayStartAgain(id int) bool {
	previous := o.running.previous
	return previous.wasUndone && o.ranBefore() && slices.Contains(previous.startedLate, id)
}

// isSetAside reports whether a rollback may remove a store without Dropped.
func (o *oracle) isSetAside(id int) bool {
	remains := func(later int) bool { return o.new.hasStore(later) || o.new.is(later, model.To) }
	return o.returns && (!o.old.waitsForTime(id) || !slices.ContainsFunc(o.old.downstream(id), remains))
}

// recordCatchUps gives the stores that catch up their earlier history back.
func (o *oracle) recordCatchUps() {
	g := o.new
	_, wasUnderLoad := o.running.latest[len(o.running.Deploys)-1]
	loaded := LoadedDeploy{running: o.running, new: g, facts: o.Facts}
	for _, id := range o.CaughtUp {
		g.steps[id].CompleteFrom = o.lastDeploy().From[id].CompleteFrom
		if slices.Contains(o.running.previous.startedLate, id) {
			o.Next.startedLate = append(o.Next.startedLate, id)
		}
		o.exemptIf(overlap(g.sources(id), o.Compacted), unclearCatchUp)
		for _, from := range except(reach(g.inputs, id), o.seeded()) {
			differsInRebuild := g.steps[from].Mark != o.lastDeploy().From[from].Mark || (g.hasStore(from) && !loaded.isReproducible(from))
			o.exemptIf(wasUnderLoad && differsInRebuild, unclearCatchUp)
			o.exemptIf(g.hasStore(from) && overlap(g.sources(from), o.Truncated), unclearCatchUp)
		}
	}
}
