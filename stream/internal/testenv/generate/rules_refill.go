package generate

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// decideRefills predicts which derived tables are computed from kept tables, because they can't be computed from the input.
func (o *oracle) decideRefills(outdated []int) {
	g := o.new
	for _, id := range outdated {
		isBackfilled := g.canBeFilled(id) && !slices.ContainsFunc(g.together(id), o.existed)
		prefersRefill := o.returns && o.isRebuilt(id) && !o.isCaughtUp(id) && g.canBeFilled(id)
		isUndecided := !o.isReplaced(id) && !g.isQueue(id) && !isBackfilled
		if isUndecided || prefersRefill {
			o.tryRefill(id, outdated)
		}
	}
	for _, id := range reach(g.together, o.CaughtUp...) {
		if !o.isReplaced(id) {
			o.tryRefill(id, outdated)
		}
	}
	for _, id := range g.all(g.isA(model.Regroup)) {
		isRead := len(where(g.readers(id), g.isA(model.To))) < len(g.readers(id))
		o.exemptIf(isRead && (o.isRefilled(id) || o.running.hasRefilled(id)), "other operators read the groups of a refilled table")
	}
}

func (o *oracle) isRefilled(id int) bool { return o.Actions[id] == model.Refill }

func (o *oracle) tryRefill(first int, outdated []int) {
	together := o.rebuiltWith(first)
	derived := where(together, o.new.canBeFilled)
	if len(derived) == 0 {
		return
	}
	before := maps.Clone(o.Actions)
	if !o.tryReplay(except(together, derived)) {
		return
	}
	o.assign(model.Refill, derived)
	if !o.canRefill(outdated) {
		o.Actions = before
	}
}

// canRefill reports whether the refilled steps need a table that is kept or catches up, and only tables whose current rows are enough.
func (o *oracle) canRefill(outdated []int) bool {
	g := o.new
	var kept []int
	readsCopiedRows := false
	for _, id := range g.all(o.isRefilled) {
		if slices.ContainsFunc(g.path(id), g.isQueue) {
			return false
		}
		readsCopiedRows = readsCopiedRows || overlap(g.tables(id), o.CaughtUp)
		kept = append(kept, where(g.tables(id), func(table int) bool { return !o.isRebuilt(table) && !o.isRefilled(table) })...)
	}
	replayed := reach(g.inputs, g.all(o.isRebuilt)...)
	isUnfit := func(table int) bool { return o.isStarted(table) || g.is(table, model.ToVersionedTable) }
	readsRows := len(kept) > 0 || readsCopiedRows
	return readsRows && !overlap(kept, replayed) && !overlap(kept, outdated) && !slices.ContainsFunc(kept, isUnfit)
}

func (c Case) hasRefilled(id int) bool {
	return slices.ContainsFunc(c.Deploys, func(d model.Deploy) bool { return d.Actions[id] == model.Refill })
}

// mayHaveOtherEmptyGroups reports whether an output has received a refilled regrouping. A group stays in such a table after
// it has lost its last row, so the empty groups depend on the obsolete rows that were still in the changelog.
func (c Case) mayHaveOtherEmptyGroups(output int) bool {
	readsRefilled := func(p model.Program) bool {
		return slices.ContainsFunc(p[output].In, func(in int) bool {
			return p[in].Op == model.Regroup && !p[in].DeletesEmptyGroups() && c.hasRefilled(in)
		})
	}
	return readsRefilled(c.Program) || slices.ContainsFunc(c.Deploys, func(d model.Deploy) bool { return readsRefilled(d.From) })
}
