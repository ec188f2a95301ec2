package topology

import (
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

func init() { run.Extend = extend }

// anyStream is a *Stream of any types.
type anyStream interface{ flow() *flow }

func (s *Stream[K, V]) flow() *flow { return &s.out }

// extend implements run.Extend.
func extend(input, output any, e run.Extension) {
	in := input.(anyStream).flow()
	for _, mistake := range e.Mistakes {
		in.t.mistake(e.Name, "%v", mistake)
	}
	op := in.stateful(e.Name, graph.Rollup, &options{}, nil, state.Spec{KeyFormat: e.Format, ValueFormat: e.Format})
	op.node.Final, op.node.Detail = true, e.Detail
	id := op.add(e.Compile)
	// The compiler takes the results of an operator by key to be in the partitions of their keys. These have new keys.
	out := graph.Node{Name: in.t.defaultName(e.Name + ".results"), Kind: "results", Inputs: []int{id}, ChangesKey: true}
	*output.(anyStream).flow() = flow{in.t, in.t.add(out, run.Code{Compile: e.Forward}), e.Key, e.Value}
}
