package topology

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/bridge"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// Public types embed these aliases, whose names keep the fields unexported. See package bridge.
type (
	sealedBuilder        = sealed.Value[bridgeBuilder]
	sealedSettings       = sealed.Value[plan.TopicSettings]
	sealedRows[K, V any] = sealed.Value[bridge.Rows[K, V]]
	rowsHolder[K, V any] = sealed.Holder[bridge.Rows[K, V]]
	extensionHolder      = sealed.Holder[run.Extension]
)

type bridgeBuilder = bridge.Builder[Expectation, ProcessorStore, ProcessorContext]

// builder implements [bridge.Builder].
type builder struct{ t *Topology }

func (b builder) AddMistake(operator, message string) { b.t.mistake(operator, "%s", message) }

func (b builder) DeclareEntity(e entityinfo.Entity, expectations map[string][]Expectation) {
	t := b.t
	t.entities = append(t.entities, e)
	node := slices.IndexFunc(t.graph.Nodes, func(n *graph.Node) bool { return n.Name == e.Name })
	if node < 0 { // the entity's name is invalid, which has already been reported
		return
	}
	for _, message := range slices.Sorted(maps.Keys(expectations)) {
		t.expect(expected{node: node, message: message}, expectations[message])
	}
}

func (builder) NewEncodedStore(spec state.Spec) (ProcessorStore, bridge.EncodedStore[ProcessorContext]) {
	s := newEncodedStore(spec)
	return s, s
}

// Extension describes an operator that another of Leat's packages implements. Programs can't create one.
type Extension interface{ extensionHolder }

// Extend adds an [Extension] that reads input, and returns its results. It exists for Leat's own packages, such as rollup.
// To write an operator of your own, use [Stream.Process].
func Extend[R, K, V any](input *Stream[K, V], e Extension) *Stream[K, R] {
	return &Stream[K, R]{extend(input.out, sealed.Open(e), run.Forward[K, R]())}
}

func extend(in flow, e run.Extension, forward run.Compile) flow {
	for _, mistake := range e.Mistakes {
		in.t.mistake(e.Name, "%v", mistake)
	}
	n := graph.Node{Name: e.Name, Kind: e.Kind, Properties: e.Properties, Routing: e.Routing, Detail: e.Detail, Rules: e.Rules, Converter: e.Converter}
	op := in.stateful(n, &options{}, state.Spec{KeyFormat: e.Format, ValueFormat: e.Format})
	id := op.add(e.Compile)
	// The compiler assumes that a keyed operator's results are still partitioned by key. An extension emits new keys, so add a
	// node that declares this.
	out := in.t.forward(id, "results", pureStep("results", prop.NewKeys, prop.Records), forward)
	in.t.graph.Nodes[out].Optional = true // a stateful operator's results may go unused
	return flow{in.t, out, e.Key, e.Value}
}
