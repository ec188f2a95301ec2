package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// Exemptions shared by several rules.
const (
	nearTruncation = "windows near the start of a truncated topic"
	otherWindows   = "other windows upstream of a store"
	copiedTable    = "a table that the compiler may have copied"
	partialInput   = "a part of a merged input changes"
	sharedStore    = "a store that processors share"
	mayBeEmpty     = "a refusal that depends on whether a store is empty"
	rowsAsStream   = "a table's rows are sent to a stream or through Suppress"
	aheadOfTurns   = "windows start from now, and records can be ahead of their turns"
	otherTable     = "an output gets another table or format"
)

// decideOutput predicts whether the deploy sends an output all of its table's rows or only the changed rows, or is
// refused because the output can't be corrected.
func (o *oracle) decideOutput(id int) {
	g := o.new
	if o.old.has(id) {
		was, now := o.old.shapes[o.old.inputs(id)[0]], g.shapes[g.inputs(id)[0]]
		o.exemptIf(was.kind != now.kind || was.windows.Kind != now.windows.Kind || o.old.isTableOutput(id) != g.isTableOutput(id), otherTable)
		hasOtherType := o.old.steps[o.old.inputs(id)[0]].Fold != g.steps[g.inputs(id)[0]].Fold || was.windows != now.windows
		o.exemptIf(g.steps[id].How.Sink && hasOtherType, otherTable)
	}
	if o.Exempt != "" {
		return
	}
	o.checkOpenWindows(id)
	if g.isResent(id) {
		o.decideResent(id)
	}
	if !g.isTableOutput(id) {
		o.exemptIf(!o.old.has(id) && !o.isRebuilt(id) && o.streamsRows(id), rowsAsStream)
		return
	}
	tables := g.tables(id)
	getsAllRows := true
	if o.old.has(id) {
		o.checkMigratedOutput(id)
		before := o.old.tables(id)
		hasOtherRows := o.old.rows(id) != g.rows(id)
		isRenamed := !g.has(before[0]) && !o.old.has(tables[0])
		isJoin := slices.ContainsFunc(g.path(id), g.isA(model.JoinTables)) || len(before) > 1
		isUnrelated := before[0] != tables[0] && !isRenamed
		o.exemptIf(hasOtherRows && (isJoin || isUnrelated), otherTable)
		getsAllRows = hasOtherRows || !slices.Equal(o.old.versions(except(o.old.path(id), before)), g.versions(except(g.path(id), tables)))
		replaced := where(tables, o.isReplaced)
		if len(replaced) == 0 && !getsAllRows {
			return
		}
		getsAllRows = getsAllRows || slices.ContainsFunc(o.old.path(id), o.old.isQueue)
		hasOtherKeys := o.old.shapes[id].windows != g.shapes[id].windows
		if len(replaced) > 0 && hasOtherKeys {
			o.refuse(NeedsOutput, id)
		}
	} else if o.existed(id) {
		returns := func(table int) bool { return !o.old.has(table) || o.isCaughtUp(table) }
		returnsWithTable := len(tables) == 1 && returns(tables[0]) && o.existed(tables[0])
		o.exemptIf(!returnsWithTable && !o.catchesUp(id), otherTable)
		if o.IsRestored && returnsWithTable && o.isRebuilt(tables[0]) { // an undone program may have written other rows there
			o.refuse(NeedsOutput, id)
		}
		if g.shapes[id].windows.Kind == "" { // the corrections cover all rows, wherever the output had stopped
			o.Next.undefined = except(o.Next.undefined, []int{id})
		}
	}
	o.exemptIf(slices.ContainsFunc(g.path(id), g.isQueue), rowsAsStream)
	o.exemptIf(o.Next.hasCopies && slices.ContainsFunc(g.path(id), g.isA(model.JoinTables)), copiedTable)
	o.corrected = append(o.corrected, id)
	if getsAllRows || !o.running.IsRepeatedBy(o.Next, o.Facts) {
		o.Next.onlyRows = append(slices.Clip(o.Next.onlyRows), id)
	}
}

// sharesWay reports whether a step's results reach an output through a repartition or a queue that has other readers.
func (o *oracle) sharesWay(from, output int) bool {
	g := o.new
	isOtherReader := func(id int) bool { return id != output && (g.hasState(id) || g.is(id, model.To)) }
	return slices.ContainsFunc(g.downstream(from), func(id int) bool {
		waits := g.is(id, model.Repartition) || g.isQueue(id)
		return waits && slices.Contains(g.downstream(id), output) && slices.ContainsFunc(g.downstream(id), isOtherReader)
	})
}

// checkOpenWindows predicts a refusal if an existing output can't be corrected. That happens if it receives sessions
// that are rebuilt after an upstream change, or if an outer join's pending results can't reach it.
func (o *oracle) checkOpenWindows(output int) {
	if !o.old.has(output) {
		return
	}
	// The pending results take the new program's path, even if a store was between the join and the output before.
	for _, id := range where(o.new.path(output), o.isRebuilt) {
		isOuterJoin := o.old.is(id, model.JoinStreams) && o.old.isFinal(id) && o.new.isFinal(id)
		if isOuterJoin && o.sharesWay(id, output) {
			o.refuse(NeedsOutput, output)
		}
	}
	// A processor passes its input on, so it would lack the lost sessions too.
	throughProcessors := reach(func(id int) []int {
		if o.old.hasState(id) && !o.old.is(id, model.Process) {
			return nil
		}
		return o.old.senders(id)
	}, output)
	for _, id := range where(o.new.all(o.isRebuilt), func(id int) bool { return slices.Contains(throughProcessors, id) }) {
		if o.old.steps[id].Windows.Kind != model.Session {
			continue
		}
		lacksInput := len(except(o.old.sources(id), o.new.sources(id))) > 0 || overlap(o.new.sources(id), o.Compacted)
		isFrozen := o.hasOtherWindows(id) || (lacksInput && !o.isCaughtUp(id))
		if slices.Contains(o.new.resentFrom(id), output) && !isFrozen {
			continue
		}
		if o.maySplitSessions(id) {
			o.refuse(NeedsOutput, output)
		}
	}
}

// maySplitSessions reports whether a rebuilt step has sessions, and a store or a version upstream of it changes.
func (o *oracle) maySplitSessions(id int) bool {
	if o.old.steps[id].Windows.Kind != model.Session {
		return false
	}
	before, after := reach(o.old.inputs, o.old.inputs(id)...), reach(o.new.inputs, o.new.inputs(id)...)
	if slices.ContainsFunc(after, o.isReplaced) || slices.ContainsFunc(after, o.migrates) || !slices.Equal(o.old.versions(before), o.new.versions(after)) {
		return true
	}
	hasOtherSteps := len(except(before, after))+len(except(after, before)) > 0
	o.exemptIf(hasOtherSteps || o.hasOtherInputs(id), "steps without a version change upstream of rebuilt sessions")
	return false
}

// streamsRows reports whether a table's backfilled rows could reach a step as a stream. Their order is undefined, so
// the model couldn't predict the step's results.
func (o *oracle) streamsRows(id int) bool {
	g := o.new
	return slices.ContainsFunc(reach(g.senders, id), func(from int) bool {
		return g.is(from, model.Updates, model.DropWindow, model.Suppress) && g.isTable(g.inputs(from)[0])
	})
}

// record adds the deploy to o.Next.
func (o *oracle) record() {
	g := o.new
	o.Next.startedLate = where(o.running.startedLate, func(id int) bool { return !o.isReplaced(id) })
	for _, id := range g.all(g.hasStore) {
		g.steps[id].CompleteFrom = 0
		switch o.Actions[id] {
		case model.Keep:
			g.steps[id].CompleteFrom = o.old.steps[id].CompleteFrom
			o.exemptIf(g.isWindowed(id) && o.hasOtherDelay(id, o.isKeptJoin), otherWindows)
		case model.Start:
			o.recordStart(id)
		case model.Rebuild:
			o.exemptIf(o.old.isFinal(id) && o.hasOtherDelay(id, func(int) bool { return false }), otherWindows)
			mayOwe := o.old.isFinal(id) && o.hasOtherWindows(id) && !g.is(id, model.JoinStreams)
			o.exemptIf(mayOwe && slices.ContainsFunc(g.downstream(id), g.hasStore), otherWindows)
		}
	}
	d := model.Deploy{From: o.old.steps, At: o.At, Actions: o.Actions, Replayed: o.replayed(), Corrected: o.corrected}
	o.recordCatchUps()
	o.recordTTLs()
	o.recordJoins()
	d.CaughtUp = o.CaughtUp
	d.Seeded = except(o.seeded(), o.CaughtUp)
	d.FeedWindows = o.old.all(o.keepsWindowsBehind)
	d.Keyed = g.all(g.isResent)
	d.Converged = o.converged
	d.LoadedFirst = where(o.Compacted, o.usesCurrentRows)
	d.LoadedTables, _ = o.keptLookups(nil)
	if o.Truncated == nil {
		d.Unexpired = where(o.old.all(o.old.keepsAllWindows), g.has)
	}
	o.Next.Deploys = append(slices.Clip(o.running.Deploys), d)
}

// hasOtherDelay reports whether a step's event time lags behind the sources by a different amount than before. It leaves out
// the changes to the steps for which isIgnored is true.
func (o *oracle) hasOtherDelay(id int, isIgnored func(int) bool) bool {
	delaying := func(g graph, last int) []int {
		return where(g.upstream(last), func(from int) bool { return g.isWindowed(from) || g.usesTimers(from) })
	}
	now := delaying(o.new, id)
	isChanged := func(from int) bool { return !isIgnored(from) && (o.hasOtherWindows(from) || o.hasOtherTerms(from)) }
	return !slices.Equal(delaying(o.old, id), now) || slices.ContainsFunc(now, isChanged)
}

// mayBeAhead reports whether a step can emit records whose event times are later than their turns.
func (o *oracle) mayBeAhead(id int) bool {
	s := o.new.steps[id]
	return s.Op == model.Retime || s.MovesTime || o.new.usesTimers(id) || o.running.hasDistrustedTimes(id)
}

func (o *oracle) recordStart(id int) {
	g := o.new
	o.exemptIf(g.sharesStore(id), sharedStore)
	o.exemptIf(o.streamsRows(id), rowsAsStream)
	o.exemptIf(o.old.waitsForTime(id) && !o.chooses(id, model.FromNow, id), mayBeEmpty)
	switch {
	case g.isQueue(id) && o.existed(id):
		o.Requeued = append(o.Requeued, id)
	case g.isDerived(id):
		o.exemptIf(o.Next.hasCopies && slices.ContainsFunc(g.path(id), g.isA(model.JoinTables)), copiedTable)
		o.exemptIf(slices.ContainsFunc(g.downstream(id), g.isA(model.Updates, model.Suppress, model.JoinTableWithin)), rowsAsStream)
		o.exemptIf(slices.ContainsFunc(g.tables(id), g.isWindowed), "a table is filled from windows")
	case g.isWindowed(id):
		first := o.At + 1
		for _, from := range reach(g.senders, id) {
			s := g.steps[from]
			o.exemptIf(o.mayBeAhead(from), aheadOfTurns)
			if o.isStarted(from) && s.Windows.Kind == model.Session {
				first += s.Windows.Size
			} else if o.isStarted(from) {
				first += max(s.Before, s.After)
			}
		}
		g.steps[id].CompleteFrom = first
	case !g.is(id, model.Distinct): // a rebuild warms up a Distinct of its own
		o.Next.startedLate = append(o.Next.startedLate, id)
	}
}
