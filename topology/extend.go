package topology

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// extension can be created only by the packages below this one.
type extension[K, V, R any] = run.Extension[K, V, R]

// Extend adds an operator that another package of Leat implements, such as package rollup, and returns its results. Programs
// cannot create its argument. They write their own operators with [Stream.Process].
func Extend[K, V, R any](s *Stream[K, V], e extension[K, V, R]) *Stream[K, R] {
	in := s.out
	for _, mistake := range e.Mistakes {
		in.t.mistake(e.Name, "%v", mistake)
	}
	n := graph.Node{Name: e.Name, Kind: e.Kind, Properties: e.Properties, Routing: e.Routing, Detail: e.Detail, Rules: e.Rules}
	op := in.stateful(n, &options{}, state.Spec{KeyFormat: e.Format, ValueFormat: e.Format})
	id := op.add(func(i *run.Instance, n *graph.Node) any { return e.Compile(i, n) })
	// The compiler takes the results of an operator by key to be in the partitions of their keys. These have new keys.
	out := in.t.forward(id, "results", pureStep("results", prop.NewKeys, prop.Records), run.Forward[K, R]())
	in.t.graph.Nodes[out].Optional = true // like the results of all operators with a store
	return &Stream[K, R]{flow{in.t, out, e.Key, e.Value}}
}

// entity can be created only by the packages of Leat.
type entity = entityinfo.Entity

// DeclareEntity adds an event-sourced entity to the plan, with the expectations for each type of its messages. Programs cannot
// create its argument, and call eventsource.Add.
func DeclareEntity(t *Topology, e entity, expectations map[string][]Expectation) {
	t.entities = append(t.entities, e)
	node := slices.IndexFunc(t.graph.Nodes, func(n *graph.Node) bool { return n.Name == e.Name })
	if node < 0 { // its name is invalid, which is already a mistake
		return
	}
	for _, message := range slices.Sorted(maps.Keys(expectations)) {
		t.expect(expected{node: node, message: message}, expectations[message])
	}
}
