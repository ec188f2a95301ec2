package topology

import (
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// Extend adds an operator of a package below this one, such as topology/rollup. Other programs cannot create its argument, and
// use [Stream.Process] for operators of their own.
func Extend[K2, V2, K, V any](s *Stream[K, V], e run.Extension[K2, V2]) *Stream[K2, V2] {
	for _, mistake := range e.Mistakes {
		s.out.t.mistake(e.Name, "%v", mistake)
	}
	op := s.out.stateful(e.Name, graph.Rollup, &options{}, state.Spec{KeyFormat: e.Format, ValueFormat: e.Format})
	op.node.Final, op.node.Detail = true, e.Detail
	id := op.add(e.Compile)
	// The compiler takes the results of an operator by key to be in the partitions of their keys. These have new keys.
	out := graph.Node{Name: s.out.t.defaultName(e.Name + ".results"), Kind: "results", Inputs: []int{id}, ChangesKey: true}
	return &Stream[K2, V2]{flow{s.out.t, s.out.t.add(out, run.Code{Compile: run.Forward[K2, V2]()}), e.Key, e.Value}}
}
