package topology

import (
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// PairProcessor is a [Processor] for two streams with the same keys and different values.
type PairProcessor[K, A, B any] struct {
	// First and Second get the records of the first and the second stream, like Process of Processor.
	First  func(*ProcessorContext, *Record[K, A]) error
	Second func(*ProcessorContext, *Record[K, B]) error
	// Stores, Outputs and Punctuations are those of Processor. Both functions share them.
	Stores       []ProcessorStore
	Outputs      []ProcessorOutput
	Punctuations []Punctuation
}

// ProcessPair runs a processor for each record of two streams. As in a join, the records of a key
// reach the same task, which reads its topics in the order of their event times. The topics of both
// streams must have the same number of partitions, which the app checks at its start.
func ProcessPair[K, A, B any](a *Stream[K, A], b *Stream[K, B], p PairProcessor[K, A, B], opts ...StreamOption) *Processed {
	n := graph.Node{Kind: "process-pair", ByKey: true, Ordered: true}
	if b.t == a.t {
		n.Inputs = []int{b.node}
	}
	first := Processor[K, A]{Process: p.First, Stores: p.Stores, Outputs: p.Outputs, Punctuations: p.Punctuations}
	out := process(a, n, first, opts, func(spec run.Processor[ProcessorContext, K, A]) run.Compile {
		return run.ProcessPair(spec, inputOf(b, spec.Policy), p.Second)
	})
	if p.Second == nil {
		a.t.mistake(out.name, "it has no function for the second stream: set Second")
	}
	if b.t != a.t {
		a.t.mistake(out.name, "its second stream belongs to another topology: declare both in one")
	}
	return out
}
