package progress

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// stragglerMS returns how long ordered records wait for the stragglers of an idle input topic: its disorder bound, but no longer than
// the idle time.
func (l Limits) stragglerMS(input plan.Source) int64 {
	return min(input.DisorderMS, l.idleMS(input), l.Straggler.Milliseconds())
}

// sortedInputs returns the inputs with a disorder bound that feed a sub-topology's ordered sources, and each source's share of them.
func sortedInputs(p *plan.Physical, app string, sub *plan.SubTopology) (sorted []plan.Source, shares []plan.SortedShare) {
	shares = make([]plan.SortedShare, len(sub.Sources))
	inputs := slices.DeleteFunc(p.Sources(), func(s plan.Source) bool { return s.Internal || s.Redrive })
	if !slices.ContainsFunc(inputs, func(s plan.Source) bool { return s.DisorderMS > 0 }) {
		return nil, shares
	}
	for i, source := range sub.Sources {
		if !source.Ordered {
			continue
		}
		feeding := slices.Concat(p.Upstream(app, sub.ID, func(s plan.Source) bool { return s.FullName(app) == source.FullName(app) })...)
		hasSorted, hasOthers := false, false
		for _, input := range inputs {
			switch {
			case !slices.Contains(feeding, input.Name):
			case input.DisorderMS > 0:
				hasSorted = true
				sorted = append(sorted, input)
			default:
				hasOthers = true
			}
		}
		if hasSorted && hasOthers {
			shares[i] = plan.PartlySorted
		} else if hasSorted {
			shares[i] = plan.AllSorted
		}
	}
	return sorted, shares
}
