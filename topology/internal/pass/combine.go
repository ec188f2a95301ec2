package pass

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// combine decides which repartitions get a combiner, and sets Node.Aggregation and Node.Combined. See
// aggregate.Combine for the mechanism.
//
// Records are combined only if nothing needs them individually. That rules out a group with a second aggregation, an
// aggregation whose late records are read, and an ordered task, where each record has its own turn. It also rules out
// an error policy that drops records: if one record made the total too large to store, the whole partial aggregate
// would be dropped.
//
// Records also aren't combined if their serde omits a field. The combiner sees records before they are encoded, so
// the user's function would find the field in most records, but not in those that bypass the combiner. Round-tripping
// each record through the serde would fix that, but would cost most of what combining saves.
//
// In all these cases the aggregation still accepts partial aggregates. This lets a deploy add a second aggregation
// while the topic still holds partial aggregates from the previous version.
func combine(g *graph.Graph) []Problem {
	for _, n := range g.Order() {
		if n.Role != prop.Repartition || g.Nodes[n.Origin].Role != prop.Grouping {
			continue
		}
		readers := g.Readers(n.ID)
		first := slices.IndexFunc(readers, func(reader int) bool { return g.Nodes[reader].Mergeable })
		if first < 0 {
			continue
		}
		aggregation := g.Nodes[readers[first]]
		passesLate := slices.ContainsFunc(g.Readers(aggregation.ID), func(reader int) bool { return g.Nodes[reader].Role == prop.LateOutput })
		n.Aggregation = aggregation.ID
		needsSingleRecords := len(readers) != 1 || passesLate || aggregation.Drops || aggregation.Lossy
		unordered := !n.Merged && !aggregation.Ordered && !aggregation.Eager
		n.Combined = !needsSingleRecords && unordered
	}
	return nil
}
