package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// This file predicts what a deploy sends to the outputs that are updated by key.

// isKeyed reports whether a step writes a compacted topic, or a sink that upserts. Rankings never do, because the random
// functions after them would map unrelated windows to one key.
func (g graph) isKeyed(id int) bool {
	how := g.steps[id].How
	if !g.is(id, model.To) || how.History || slices.ContainsFunc(g.tables(id), g.isA(model.Top, model.TopBy)) {
		return false
	}
	if g.shapes[g.inputs(id)[0]].kind == aWindowedTable {
		return how.Form%2 == 1
	}
	return how.Form%4 == 1
}

// discardsClosed reports whether a windowed aggregation of an editable program has DiscardClosed. That includes the
// stores that may be in memory or hold slices, which can't keep their windows anyway.
func (g graph) discardsClosed(id int) bool {
	s := g.steps[id]
	overlaps := s.Windows.Kind == model.Sliding || (s.Windows.Kind == model.Hopping && s.Windows.Advance < s.Windows.Size)
	mayBeSliced := overlaps && s.Windows.OnClose && s.Fold != model.Chain && s.Fold != model.Reduce
	isInMemory := id%7 == 1 || id%7 == 2 // see storeOptions
	return mayBeSliced || isInMemory
}

// windowsOf returns the aggregation whose windows a keyed output receives, apart from filters and mappings.
func (g graph) windowsOf(output int) (id int, found bool) {
	if !g.isKeyed(output) {
		return 0, false
	}
	id = g.inputs(output)[0]
	for g.is(id, model.FilterTable, model.MapTable, model.MapRows) {
		id = g.inputs(id)[0]
	}
	return id, g.is(id, model.Aggregate) && g.isWindowed(id)
}

// mapsWindows reports whether a keyed topic receives its final results through Stream and Map. A Total may be stored as a
// pointer, whose zero value couldn't stand in for a previous value of another type.
func (g graph) mapsWindows(output int) bool {
	id, found := g.windowsOf(output)
	to := g.steps[output]
	return found && !to.How.Sink && to.Salt%2 == 0 && g.steps[id].Windows.OnClose && g.steps[id].Fold != model.Total
}

// isResent reports whether a deploy can correct an output's closed windows.
func (g graph) isResent(output int) bool {
	id, found := g.windowsOf(output)
	return found && !g.discardsClosed(id)
}

// resentFrom returns the outputs for which an aggregation keeps its closed windows.
func (g graph) resentFrom(id int) []int {
	return where(g.all(g.isResent), func(output int) bool { return g.tables(output)[0] == id })
}

// earlierPrograms returns the programs since the last reset, oldest first.
func (o *oracle) earlierPrograms() (programs []graph) {
	for _, d := range o.running.Deploys {
		programs = append(programs, graphOf(d.From))
	}
	return append(programs, o.old)
}

// recoverClosedWindows predicts a rebuild for each unchanged aggregation that gets its first keyed output.
func (o *oracle) recoverClosedWindows() {
	g := o.new
	for _, id := range where(g.all(g.isA(model.Aggregate)), o.old.has) {
		outputs := g.resentFrom(id)
		isUnchanged := !o.isReplaced(id) && !o.isOutdated(id)
		if !isUnchanged || len(outputs) == 0 || len(o.old.resentFrom(id)) > 0 || g.steps[id].Windows.Kind == model.Session {
			continue
		}
		o.exemptIf(slices.ContainsFunc(outputs, o.old.has), otherTable)
		hasNewInput := len(except(where(reach(g.inputs, id), g.hasStore), o.old.all(o.old.has))) > 0
		o.exemptIf(hasNewInput || slices.ContainsFunc(g.downstream(id), g.hasStore), "a first keyed output for windows that involve other stores")
		o.exemptIf(o.tryRebuild(id) && o.hadOtherSteps(id), "a first keyed output for windows that other functions have computed")
	}
}

// hadOtherSteps reports whether an earlier program has computed a step's input differently.
func (o *oracle) hadOtherSteps(id int) bool {
	differs := func(d model.Deploy) bool {
		return slices.ContainsFunc(reach(o.new.inputs, id), func(from int) bool {
			was, now := d.From[from], o.new.steps[from]
			return was.Salt != now.Salt || was.Left != now.Left || was.How.Version != now.How.Version || !slices.Equal(was.In, now.In)
		})
	}
	return differs(model.Deploy{From: o.old.steps}) || slices.ContainsFunc(o.running.Deploys, differs)
}

// decideResent predicts the correction of an output's closed windows. An output that is up to date needs none, so the model
// can simply correct it at every deploy.
func (o *oracle) decideResent(output int) {
	g := o.new
	table := g.tables(output)[0]
	// If records fail in the rebuild, the old windows that need them keep their results.
	mayLoseRecords := o.usesRetained(table) && slices.ContainsFunc(reach(g.inputs, table), func(id int) bool { return g.steps[id].Fails })
	isExact := o.areComplete() && o.Truncated == nil && o.Compacted == nil && !o.isStarted(table) && !mayLoseRecords
	isFirstFill := !o.existed(output) && o.isRebuilt(table)
	isContinuous := o.old.has(output) || !o.existed(output)
	for _, earlier := range o.earlierPrograms() {
		if earlier.has(output) {
			o.exemptIf(!slices.Equal(earlier.tables(output), g.tables(output)) && g.has(earlier.tables(output)[0]), otherTable)
			o.exemptIf(g.steps[output].How.Sink && earlier.shapes[output].windows != g.shapes[output].windows, otherTable)
			isContinuous = isContinuous && slices.Contains(earlier.resentFrom(table), output)
		}
		if earlier.has(table) {
			isSame := earlier.steps[table].Windows == g.steps[table].Windows && slices.Equal(earlier.sources(table), g.sources(table))
			isContinuous = isContinuous && isSame && len(earlier.resentFrom(table)) > 0 && earlier.steps[table].CompleteFrom == 0
		}
	}
	o.corrected = append(o.corrected, output)
	if isExact && (isFirstFill || isContinuous) {
		o.converged = append(o.converged, output)
	}
}

// catchesUp reports whether a re-added output receives the same unwindowed tables as before, and their changelogs still
// tell which keys it holds.
func (o *oracle) catchesUp(output int) bool {
	g := o.new
	tables := g.tables(output)
	if !o.KeepsChangelogs || slices.ContainsFunc(tables, g.isWindowed) {
		return false
	}
	return !slices.ContainsFunc(o.earlierPrograms(), func(earlier graph) bool {
		return earlier.has(output) && earlier.rows(output) != g.rows(output)
	})
}

// asRows adapts the shape of an output that may receive results again, so that only its final rows are compared.
func (s shape) asRows() shape {
	s.windows.OnClose = false
	if s.kind == aStream {
		s.kind = aTable
	}
	return s
}
