package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// This file predicts what happens if a stream join gets another window or kind.

// HasStreamJoin reports whether the program joins two streams.
func (c Case) HasStreamJoin() bool {
	return slices.ContainsFunc(c.Program, func(s model.Step) bool { return s.Op == model.JoinStreams })
}

func (o *oracle) hasOtherTerms(id int) bool { return o.old.steps[id].HasOtherTerms(o.new.steps[id]) }

// hasOtherUnmatched reports whether the deploy changes which records a join emits as unmatched.
func (o *oracle) hasOtherUnmatched(id int) bool {
	return o.hasOtherTerms(id) && (o.old.isFinal(id) || o.new.isFinal(id))
}

// mixesWindows reports whether a join gets another window, or has got one so recently that older records may still wait.
func (o *oracle) mixesWindows(id int) bool {
	if o.hasOtherWindows(id) {
		return true
	}
	changedAt, wasResized := o.running.resizedAt[id]
	if !wasResized {
		return false
	}
	was := o.old.steps[id]
	closed := o.At
	if was.Left {
		closed = o.state().EventTimes[id] - was.Grace
	}
	return closed < changedAt+was.Before+was.After
}

// differsIfRebuilt reports whether a step is a join that could be kept, but must take part in a rebuild that needs its results.
func (o *oracle) differsIfRebuilt(id int) bool {
	if !o.old.is(id, model.JoinStreams) || !o.new.is(id, model.JoinStreams) {
		return false
	}
	return (o.hasOtherTerms(id) || o.mixesWindows(id)) && !o.migrates(id) && !o.isOutdated(id)
}

// missesOrRepeats reports whether rebuilding an outer join could give a record two results, or none.
func (o *oracle) missesOrRepeats(id int, rebuilt []int) bool {
	g := o.new
	wasOuterJoin := g.is(id, model.JoinStreams) && o.old.isFinal(id)
	if !wasOuterJoin || (g.isFinal(id) && !o.mixesWindows(id)) {
		return false
	}
	direct := reach(func(from int) []int { return except(g.receivers(from), g.all(g.hasState)) }, id)
	return slices.ContainsFunc(direct, g.isA(model.To)) || g.needsEachTimer(id, rebuilt)
}

// recordJoins sets [History.resizedAt].
func (o *oracle) recordJoins() {
	g := o.new
	o.Next.resizedAt = map[int]int64{}
	for _, id := range g.all(g.isA(model.JoinStreams)) {
		if at, wasResized := o.running.previous.resizedAt[id]; wasResized && o.isCaughtUp(id) {
			o.Next.resizedAt[id] = at
		}
		if o.isReplaced(id) {
			continue
		}
		if at, wasResized := o.running.resizedAt[id]; wasResized {
			o.Next.resizedAt[id] = at
		}
		if o.hasOtherWindows(id) {
			o.Next.resizedAt[id] = o.At
			o.exemptIf(slices.ContainsFunc(reach(g.senders, id), g.mayBeAhead), aheadOfTurns)
		}
	}
}
