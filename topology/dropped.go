package topology

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/pass"
)

// Dropped declares that you have removed a store on purpose, and give up its contents. Without the declaration, a
// deploy is refused if Leat couldn't rebuild the store, or if records still wait in it. You can also name a removed sink
// or repartition whose records you can't drain.
// The results of the waiting records will never be written, and the app logs a warning about that.
//
// If you replace a source by one that has different input, name the old source. Otherwise the deploy is refused as a rename.
//
// A store has its operator's name, or the name in the operator's [Formerly] option. The declaration has no effect once
// the store is gone, so you can leave it in the program. The store's changelog stays until you run `leat app prune`.
func (t *Topology) Dropped(store string) {
	t.dropped = append(t.dropped, droppedStore{name: store, site: callSite()})
}

// droppedStore is a call of [Topology.Dropped].
type droppedStore struct{ name, site string }

// droppedNames returns the names of the dropped stores, sorted and without duplicates.
func (t *Topology) droppedNames() (names []string) {
	for _, dropped := range t.dropped {
		names = append(names, dropped.name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkDropped reports dropped stores that the topology still uses.
func (t *Topology) checkDropped(g *graph.Graph) (problems []pass.Problem) {
	for _, dropped := range t.dropped {
		i := slices.IndexFunc(g.Nodes, func(n *graph.Node) bool {
			return n.Store != nil && strings.TrimSuffix(n.Store.Name, n.StoreSuffix) == dropped.name
		})
		if i < 0 {
			continue
		}
		message := fmt.Sprintf("it still uses store %q, which is declared as dropped: "+
			"remove Dropped(%[1]q) to keep the state, and add a raised Version with FromNow if the store should start empty", dropped.name)
		problems = append(problems, pass.Problem{Site: dropped.site, Operator: g.Nodes[i].Name, Message: message})
	}
	return problems
}
