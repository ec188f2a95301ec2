package topology

import (
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/processor"
	"github.com/leatlog/leat/topology/internal/run"
)

// EncodedStore is a store of a [Processor] that has bytes and no cache: each write becomes a record of the changelog. It is for
// libraries that lay out rows themselves, such as package eventsource. Programs use a [KeyValueStore].
//
// An error of its methods stops the task, also if the processor ignores it.
type EncodedStore struct {
	spec    state.Spec
	run     processor.EncodedStore
	routing graph.Routing
	waits   bool
}

// NewEncodedStore returns a store of any kind. Its keys must have the layout of that kind.
func NewEncodedStore(spec state.Spec) *EncodedStore {
	return &EncodedStore{spec: spec, run: processor.EncodedStore{Name: spec.Name}, routing: graph.Routing{Refusal: plan.NoOwner}}
}

// Only the packages of Leat can name these types.
type (
	agent        = plan.Agent
	agentContext = plan.AgentContext
)

// WithAgent gives the processor of the store a part that acts without records, and returns the store. It is for package eventsource. Programs
// cannot create its argument, and use [Timers] or [Stream.MapValuesAsync]. waits reports whether work waits in the store in normal operation.
func (s *EncodedStore) WithAgent(waits bool, start func(*ProcessorContext, agentContext) (agent, error)) *EncodedStore {
	s.waits = waits
	s.run.Start = func(c any, ctx agentContext) (agent, error) { return start(c.(*ProcessorContext), ctx) }
	return s
}

// Agent returns what the function of [EncodedStore.WithAgent] has returned for the task of c.
func (s *EncodedStore) Agent(c *ProcessorContext) agent { return s.run.Agent(&c.run) }

func (s *EncodedStore) declare(t *Topology) int {
	if _, known := t.stores[s]; !known {
		n := graph.Node{Name: s.spec.Name, Kind: "store", Properties: processorStoreProperties, Routing: s.routing}
		if s.waits {
			n.Holds = prop.HoldsTimers
			n.Clock = prop.WallTimers
		}
		n = t.withStore(n, &options{inMemory: s.spec.InMemory, permanent: s.spec.Topic}, s.spec)
		t.stores[s] = t.add(n, run.Code{Compile: run.NoRecords})
	}
	return t.stores[s]
}

func (s *EncodedStore) runtime() processor.Store { return &s.run }

// In returns the part of the store that belongs to the task of c. It is valid as long as c is.
func (s *EncodedStore) In(c *ProcessorContext) (state.Store, error) { return s.run.In(&c.run) }

// Rows implements [Queryable]. A query must name its partition, because the keys are not those of the input.
func (s *EncodedStore) Rows() (Rows[[]byte, []byte], error) {
	return Rows[[]byte, []byte]{statekey.EncodedRows(s.spec.Name)}, nil
}
