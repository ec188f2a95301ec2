package topology

import (
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/operator/processor"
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
func (s *Stream[K, V]) ProcessPair[B any](other *Stream[K, B], p PairProcessor[K, V, B], opts ...Option) *Processed {
	n := pureStep("process-pair", prop.ByKey, prop.Records)
	n.Order = prop.TimeOrder
	first := Processor[K, V]{Process: p.First, Stores: p.Stores, Outputs: p.Outputs, Punctuations: p.Punctuations}
	encodable[K, B](other.out)
	processed := process(s.out, &other.out, n, first, opts, func(spec processor.Processor[ProcessorContext, K, V]) run.Compile {
		return processor.WithSecondInput(spec, inputOf[K, B](other.out, spec.Policy), innerProcess(p.Second))
	})
	if p.Second == nil {
		s.out.t.mistake(processed.out.name(), "it has no function for the second stream: set Second")
	}
	return processed
}
