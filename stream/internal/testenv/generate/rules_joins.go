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

func (o *oracle) isKeptJoin(id int) bool { return o.new.is(id, model.JoinStreams) && !o.isReplaced(id) }

func (g graph) feedsWindows(id int) bool { return slices.ContainsFunc(g.downstream(id), g.isWindowed) }

func (o *oracle) keepsWindowsBehind(id int) bool {
	return slices.ContainsFunc(o.old.downstream(id), func(later int) bool { return o.old.isWindowed(later) && !o.isRebuilt(later) })
}

// mixesWindows reports whether a join gets another window, or has changed so recently that older records may still wait.
func (o *oracle) mixesWindows(id int) bool {
	return o.hasOtherWindows(id) || o.mayAwait(id, o.old.steps[id], o.running.resizedAt)
}

// mayAwait reports whether a join's records from before a change could still find partners in a step's window.
func (o *oracle) mayAwait(id int, window model.Step, changes map[int]int64) bool {
	changedAt, hasChanged := changes[id]
	if !hasChanged {
		return false
	}
	closed := o.At
	if was := o.old.steps[id]; was.Left {
		closed = o.state().EventTimes[id] - was.Grace
	}
	return closed < changedAt+window.Before+window.After
}

// differsIfRebuilt reports whether a step is a join that could be kept, but must take part in a rebuild that needs its results.
func (o *oracle) differsIfRebuilt(id int) bool {
	if !o.old.is(id, model.JoinStreams) || !o.new.is(id, model.JoinStreams) {
		return false
	}
	return (o.hasOtherTerms(id) || o.mixesWindows(id)) && !o.migrates(id) && !o.isOutdated(id)
}

// missesOrRepeats reports whether rebuilding a join could give a record two results, or none.
func (o *oracle) missesOrRepeats(id int, rebuilt []int) bool {
	g := o.new
	if !g.is(id, model.JoinStreams) || !o.old.is(id, model.JoinStreams) {
		return false
	}
	was, now := o.old.steps[id], g.steps[id]
	stopsOrMixes := was.Left && (!now.Left || o.mixesWindows(id))
	reopens := !was.Left && o.mixesWindows(id) && o.mayAwait(id, now, o.running.leftUntil)
	givesUpOnPairs := !was.Left && now.Left && (now.Before < was.Before || now.After < was.After)
	if !stopsOrMixes && !reopens && !givesUpOnPairs {
		return false
	}
	direct := reach(func(from int) []int { return except(g.receivers(from), g.all(g.hasState)) }, id)
	return slices.ContainsFunc(direct, g.isA(model.To)) || g.needsEachTimer(id, rebuilt)
}

// recordJoins sets [History.resizedAt] and [History.leftUntil].
func (o *oracle) recordJoins() {
	g := o.new
	o.Next.resizedAt = map[int]int64{}
	o.Next.leftUntil = map[int]int64{}
	for _, id := range g.all(g.isA(model.JoinStreams)) {
		was, now := o.old.steps[id], g.steps[id]
		if at, wasLeft := o.running.leftUntil[id]; wasLeft && !o.isStarted(id) {
			o.Next.leftUntil[id] = at
		}
		if was.Left && o.hasOtherTerms(id) && !o.isStarted(id) {
			o.Next.leftUntil[id] = o.At
		}
		if at, wasResized := o.running.previous.resizedAt[id]; wasResized && o.isCaughtUp(id) {
			o.Next.resizedAt[id] = at
		}
		if o.isReplaced(id) {
			continue
		}
		if at, wasResized := o.running.resizedAt[id]; wasResized {
			o.Next.resizedAt[id] = at
		}
		beginsToEmit := (now.Left && !was.Left) || (now.Outer && !was.Outer)
		if o.hasOtherWindows(id) || (beginsToEmit && o.keepsWindowsBehind(id)) {
			o.Next.resizedAt[id] = o.At
		}
		dependsOnTime := o.hasOtherWindows(id) || (o.hasOtherTerms(id) && o.old.feedsWindows(id))
		movesRecordsAhead := func(from int) bool { return g.is(from, model.Retime) || g.usesTimers(from) }
		o.exemptIf(dependsOnTime && slices.ContainsFunc(reach(g.senders, id), movesRecordsAhead), aheadOfTurns)
	}
}
