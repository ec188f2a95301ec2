package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// outlastsWindows reports whether a step is a total over windows, which still includes the expired ones.
func (g graph) outlastsWindows(id int) bool { return g.isDerived(id) && !g.canBeFilled(id) }

// sharingHistory returns a step, and the derived tables that have no history of their own.
func (g graph) sharingHistory(id int) []int {
	return where(g.together(id), func(other int) bool { return other == id || !g.outlastsWindows(other) })
}

// acceptingLoss returns the steps that may lose history, given those that have FromRetained on themselves or upstream.
func (o *oracle) acceptingLoss(choosers []int) (accepting []int) {
	g := o.new
	for _, store := range choosers {
		isMeant := func(id int) bool {
			others := except(where(reach(g.receivers, id), o.old.hasState), g.sharingHistory(store))
			return o.chooses(id, model.FromRetained, store) && (id == store || len(others) == 0)
		}
		if slices.ContainsFunc(reach(g.senders, store), isMeant) {
			accepting = append(accepting, g.sharingHistory(store)...)
		}
	}
	return accepting
}

// hasHistoryFor reports whether a step can be rebuilt without a loss. FromRetained upstream only lets it look up current rows.
func (o *oracle) hasHistoryFor(id int, mayUseCurrentRows bool) bool {
	if mayUseCurrentRows {
		compacted := o.Compacted
		defer func() { o.Compacted = compacted }()
		o.Compacted = where(compacted, func(source int) bool { return slices.Contains(reach(o.new.senders, id), source) })
	}
	return o.hasHistory(o.new, []int{id})
}

// checkEmptiedTotals predicts a refusal if a total over windows would start empty only because the windows do.
func (o *oracle) checkEmptiedTotals() {
	for _, id := range where(o.new.all(o.isStarted), o.new.outlastsWindows) {
		if o.old.has(id) && !o.chooses(id, model.FromNow, id) {
			o.refuse(NotExact, id)
		}
	}
}
