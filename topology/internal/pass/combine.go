package pass

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/mutant"
	"github.com/leatlog/leat/topology/internal/graph"
)

// combine sets Node.Aggregation and Combined for the repartitions of groupings. See aggregate.Combine for the mechanism.
//
// Records are combined only if no operator needs them one by one. A second aggregation of the group does, and so does a reader of its late
// records. An ordered task does, too, because each record has its own turn there. So does a policy that drops records: if one
// record made the total too large to store, it would drop all others of the partial aggregate with it.
//
// Nor are they combined if their serde leaves out a field. A combiner gets records that were never encoded, so the function would see
// that field in most records, but not in those that pass the topic singly. Encoding and decoding each record in the combiner would
// fix that too, but that is most of what combining saves.
//
// The aggregation can merge partial aggregates in these cases as well. So a program can add a second aggregation to a group
// while the topic still has partial aggregates of the former version.
func combine(g *graph.Graph) []Problem {
	for _, id := range g.Order() {
		n, readers := g.Nodes[id], g.Readers(id)
		if n.Role != prop.Repartition || g.Nodes[n.Origin].Role != prop.Grouping {
			continue
		}
		first := slices.IndexFunc(readers, func(reader int) bool { return g.Nodes[reader].Mergeable })
		if first < 0 {
			continue
		}
		aggregation := g.Nodes[readers[first]]
		passesLate := slices.ContainsFunc(g.Readers(aggregation.ID), func(reader int) bool { return g.Nodes[reader].Role == prop.LateOutput })
		n.Aggregation = aggregation.ID
		needsSingleRecords := len(readers) != 1 || passesLate || aggregation.Drops || aggregation.Lossy
		unordered := !n.Merged && !aggregation.Ordered && !aggregation.Eager
		n.Combined = !needsSingleRecords && (unordered || mutant.Is(mutant.UpdatesCombined))
	}
	return nil
}
