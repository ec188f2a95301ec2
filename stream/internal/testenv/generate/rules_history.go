package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// hasHistory reports whether retention and compaction have left all records that some steps need.
func (o *oracle) hasHistory(g graph, rebuilt []int) bool {
	for _, id := range where(reach(g.inputs, rebuilt...), g.hasState) {
		if o.suffersFromCompaction(g, id) {
			return false
		}
		isTruncated := func(from int) bool { return overlap(reach(g.inputs, from), o.Truncated) }
		lacksSessions := func(from int) bool { return g.steps[from].Windows.Kind == model.Session && isTruncated(from) }
		if isTruncated(id) && (!g.forgets(id) || slices.ContainsFunc(g.upstream(id), lacksSessions)) {
			return false
		}
	}
	return !slices.ContainsFunc(where(rebuilt, g.forgets), func(id int) bool { return o.lacksWindows(g, id) })
}

// forgets reports whether a step needs only recent input.
func (g graph) forgets(id int) bool { return g.isWindowed(id) || g.is(id, model.Distinct) }

// suffersFromCompaction reports whether a store needs more of a compacted topic than each key's latest record.
func (o *oracle) suffersFromCompaction(g graph, store int) bool {
	return slices.ContainsFunc(reach(g.inputs, store), func(id int) bool {
		needsOnlyLatest := g.is(id, model.From, model.MapValues, model.Peek, model.Repartition, model.ToTable, model.ToVersionedTable,
			model.Updates, model.FilterTable, model.MapTable, model.MapRows, model.JoinTables, model.JoinForeign, model.Regroup)
		return !needsOnlyLatest && overlap(reach(g.inputs, id), o.Compacted)
	})
}

// fedBy returns the steps in a list that receive a source's records.
func (g graph) fedBy(source int, steps []int) []int {
	return where(steps, func(id int) bool { return slices.Contains(reach(g.senders, id), source) })
}

// isLookedUp reports whether one of the replayed steps joins other input with a table that comes from a source.
func (g graph) isLookedUp(source int, replayed []int) bool {
	fed := g.fedBy(source, replayed)
	return slices.ContainsFunc(except(replayed, fed), func(id int) bool { return overlap(g.inputs(id), fed) })
}

// usesCurrentRows reports whether the rebuild joins past records with a compacted source's current rows.
func (o *oracle) usesCurrentRows(source int) bool {
	return o.new.isLookedUp(source, reach(o.new.inputs, o.new.all(o.isRebuilt)...))
}

// lacksCurrentRows reports whether adding some steps to the rebuild would make it look up a compacted source that feeds
// anything but plain tables.
func (o *oracle) lacksCurrentRows(added []int) bool {
	g := o.new
	replayed := reach(g.inputs, slices.Concat(added, g.all(o.isRebuilt))...)
	needsTime := func(id int) bool {
		if g.is(id, model.ToTable) && len(where(reach(g.inputs, id), g.isA(model.From))) > 1 {
			return true
		}
		isPlainTable := (g.is(id, model.ToTable) || g.isDerived(id)) && g.steps[id].TTL == 0
		return g.is(id, model.To) || (g.hasStore(id) && !isPlainTable)
	}
	return slices.ContainsFunc(o.Compacted, func(source int) bool {
		return g.isLookedUp(source, replayed) && slices.ContainsFunc(g.fedBy(source, replayed), needsTime)
	})
}

// keptLookups returns the kept tables that have outlived their input, and whose current rows the rebuild loads if some steps
// are added to it. canLoad is false if it also looks up such a table whose current rows aren't enough.
func (o *oracle) keptLookups(added []int) (tables []int, canLoad bool) {
	g := o.new
	rebuilt := slices.Concat(added, g.all(o.isRebuilt))
	outlives := func(id int) bool {
		lacksInput := g.isTable(id) && g.hasState(id) && !g.forgets(id) && overlap(reach(g.inputs, id), o.Truncated)
		return lacksInput && !o.isReplaced(id) && !slices.Contains(rebuilt, id) && !o.isOutdated(id)
	}
	fed := reach(g.senders, except(rebuilt, where(rebuilt, g.canBeFilled))...)
	isLoaded := func(id int) bool {
		isPlain := g.steps[id].TTL == 0 && g.shapes[id].windows.Kind == "" && !g.is(id, model.ToVersionedTable)
		return isPlain && !slices.Contains(fed, id) && outlives(id)
	}
	upstream := func(id int) []int {
		if isLoaded(id) {
			return nil
		}
		return g.inputs(id)
	}
	replayed := reach(upstream, rebuilt...)
	var lookups []int
	for _, id := range replayed {
		lookups = append(lookups, except(upstream(id), g.senders(id))...)
	}
	tables = where(replayed, isLoaded)
	return tables, !slices.ContainsFunc(except(reach(upstream, lookups...), tables), outlives)
}

// lacksWindows reports whether retention has removed records from the windows in a store. Leat's timeline is
// coarse, so the oracle can predict Leat's decision only if the lost records are very recent or far in the past. It exempts the
// cases in between.
func (o *oracle) lacksWindows(g graph, id int) bool {
	if !overlap(g.sources(id), o.Truncated) {
		return false
	}
	hasSessions := o.old.has(id) && g.steps[id].Windows.Kind == model.Session
	if hasSessions || o.old.keepsAllWindows(id) {
		return true
	}
	var margin int64
	for _, from := range reach(g.senders, id) {
		s := g.steps[from]
		margin += 2*(s.Windows.Size+s.Grace+2*max(s.Before, s.After)) + o.old.steps[from].Windows.Size
		if s.Op == model.Distinct {
			margin += 3 * s.Span
		}
		o.exemptIf(s.Op == model.Retime, "a function changes the times of records from a truncated topic")
		isCalendar := s.Windows.Kind != "" && s.Windows.Size == 0
		o.exemptIf(isCalendar || s.MovesTime || g.is(from, model.Top, model.TopBy), nearTruncation)
	}
	var lostUntil int64
	for _, t := range model.Turns(g.steps, o.Written) {
		if slices.Contains(g.sources(id), t.Source) && slices.Contains(o.Truncated, t.Source) && !slices.Contains(o.Retained, t.Event) {
			lostUntil = max(lostUntil, t.At, min(t.Time, o.At-1))
		}
	}
	if lostUntil == o.At && o.old.has(id) {
		return true
	}
	o.exemptIf(lostUntil+(o.At-lostUntil)/4+margin >= o.At, nearTruncation)
	return false
}

// replayed returns the input from which the model recomputes the rebuilt stores. For sources that feed rebuilt
// windows, it includes records that retention has deleted, because the deploy is accepted only if they make no
// difference. A Distinct, though, picks its records from those that are left.
func (o *oracle) replayed() []model.Event {
	needsAll := reach(o.new.inputs, where(o.new.all(o.isRebuilt), o.new.isWindowed)...)
	needsAll = append(needsAll, reach(o.new.inputs, o.CaughtUp...)...)
	accepts := reach(o.new.inputs, where(o.new.all(o.isRebuilt), o.usesRetained)...)
	o.exemptIf(overlap(except(o.Truncated, except(o.Truncated, needsAll)), accepts), nearTruncation)
	warmUps := where(reach(o.new.inputs, o.new.all(o.isRebuilt)...), o.new.isA(model.Distinct))
	needsAll = except(needsAll, reach(o.new.inputs, warmUps...))
	return slices.DeleteFunc(slices.Clone(o.Written), func(e model.Event) bool {
		mayLack := !slices.Contains(needsAll, e.Source) || slices.Contains(o.Compacted, e.Source)
		return mayLack && !slices.Contains(o.Retained, e)
	})
}
