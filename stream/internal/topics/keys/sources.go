package keys

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// SourceGroups returns the sub-topology's sources that feed keyed operators, in co-partitioned groups. It returns none for an
// entity, which refuses misplaced commands itself.
func SourceGroups(sub *plan.SubTopology) (groups [][]plan.Source) {
	if sub.Answers() {
		return nil
	}
	for _, indexes := range sub.Copartitioned {
		var group []plan.Source
		for _, i := range indexes {
			if !sub.Sources[i].Redrive && !sub.Sources[i].FromChangelog {
				group = append(group, sub.Sources[i])
			}
		}
		groups = append(groups, group)
	}
	for i, s := range sub.Sources {
		if s.Keyed && !s.Redrive && !slices.Contains(slices.Concat(sub.Copartitioned...), i) {
			groups = append(groups, []plan.Source{s})
		}
	}
	return groups
}

// IsLookedUp reports whether a join keeps a source's records for other records to find. If such a record is misplaced,
// it is missed in another task. That isn't so for a stream that only looks up a table.
func IsLookedUp(sub *plan.SubTopology, source plan.Source) bool {
	reached := map[string]bool{source.Operator: true}
	isReached := func(name string) bool { return reached[name] }
	for _, o := range sub.Operators {
		if !slices.ContainsFunc(o.Inputs, isReached) {
			continue
		}
		kept := o.Inputs
		if o.Lookups > 0 {
			kept = o.Inputs[len(o.Inputs)-o.Lookups:]
		}
		if o.NeedsKey() && len(o.Inputs) > 1 && slices.ContainsFunc(kept, isReached) {
			return true
		}
		reached[o.Name] = o.Role != prop.Repartition
	}
	return false
}

// LooksUp reports whether a source's records look up a table as a stream, so that a later row can't correct their results.
func LooksUp(sub *plan.SubTopology, source plan.Source) bool {
	tables := map[string]bool{}
	reached := map[string]bool{source.Operator: true}
	isTable := func(name string) bool { return tables[name] }
	isReachedStream := func(name string) bool { return reached[name] && !tables[name] }
	for _, o := range sub.Operators {
		tables[o.Name] = o.Emits == prop.Rows || o.Emits == prop.MappedRows
		if !slices.ContainsFunc(o.Inputs, isReachedStream) {
			continue
		}
		seeksRows := o.Joins || o.Lookups > 0
		if seeksRows && o.NeedsKey() && slices.ContainsFunc(o.Inputs, isTable) {
			return true
		}
		reached[o.Name] = o.Role != prop.Repartition
	}
	return false
}
