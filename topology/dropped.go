package topology

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/pass"
)

// Dropped declares that you have removed a store on purpose and accept losing its contents. Without this declaration,
// a deploy that removes a store is refused if the store couldn't be rebuilt later, or if records are still waiting in
// it.
//
// You can also name a removed sink or repartition that you can't drain. Its waiting records are never processed, and
// the app logs a warning. If you replace a source with one that reads different input, name the old source. Otherwise
// Leat takes the change for a rename and refuses the deploy.
//
// Pass the operator's name, or the name in its [Formerly] option if it had one. Once the store is gone, the
// declaration has no effect, so you can leave it in the program. The store's changelog remains until you run `leat
// app prune`.
func (t *Topology) Dropped(store string) {
	t.dropped = append(t.dropped, droppedStore{name: store, site: callSite()})
}

// droppedStore records a call to [Topology.Dropped].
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
	owners := map[string]*graph.Node{}
	for _, n := range slices.Backward(g.Nodes) {
		if n.Store != nil {
			owners[strings.TrimSuffix(n.Store.Name, n.StoreSuffix)] = n
		}
	}
	for _, dropped := range t.dropped {
		owner := owners[dropped.name]
		if owner == nil {
			continue
		}
		message := fmt.Sprintf("it still uses store %q, which is declared as dropped: "+
			"remove Dropped(%[1]q) to keep the state, and add a raised Version with FromNow if the store should start empty", dropped.name)
		problems = append(problems, pass.Problem{Site: dropped.site, Operator: owner.Name, Message: message})
	}
	return problems
}
