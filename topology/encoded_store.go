package topology

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/bridge"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/processor"
	"github.com/leatlog/leat/topology/internal/run"
)

// encodedStore is a processor store that holds raw bytes and has no cache. Package eventsource uses it through
// [bridge.EncodedStore].
type encodedStore struct {
	spec    state.Spec
	run     processor.EncodedStore
	routing graph.Routing
	waits   bool
	sealedRows[[]byte, []byte]
}

func newEncodedStore(spec state.Spec) *encodedStore {
	var rows bridge.Rows[[]byte, []byte] = func() (statekey.Rows[[]byte, []byte], error) { return statekey.EncodedRows(spec.Name), nil }
	return &encodedStore{
		spec: spec, run: processor.EncodedStore{Name: spec.Name}, routing: graph.Routing{Refusal: plan.NoOwner}, sealedRows: sealed.New(rows),
	}
}

func (s *encodedStore) SetAgent(waits bool, start func(*ProcessorContext, plan.Context) (plan.Agent, error)) {
	s.waits = waits
	s.run.Start = func(c any, ctx plan.Context) (plan.Agent, error) { return start(c.(*ProcessorContext), ctx) }
}

func (s *encodedStore) SetRouting(keyFormat string, keyOf func(rowKey []byte) []byte) {
	s.routing = graph.Routing{KeyFormat: keyFormat, Owner: func(key, _ []byte) (plan.Owner, error) {
		own := keyOf(slices.Clip(key))
		return plan.Owner{Key: own, All: own == nil}, nil
	}}
}

func (s *encodedStore) Agent(c *ProcessorContext) plan.Agent { return s.run.Agent(&c.run) }

func (*encodedStore) AwaitsUpstream(c *ProcessorContext) bool {
	return processor.AwaitsUpstream(&c.run)
}

func (s *encodedStore) declare(t *Topology) int {
	if _, known := t.stores[s]; !known {
		n := graph.Node{Name: s.spec.Name, Kind: "store", Properties: processorStoreProperties, Routing: s.routing}
		if s.waits {
			n.Holds = prop.HoldsTimers
			n.Clock = prop.WallTimers
			n.ReadsClock = true
		}
		n = t.withStore(n, &options{inMemory: s.spec.InMemory, permanent: s.spec.Topic}, s.spec)
		t.stores[s] = t.add(n, run.Code{Compile: run.NoRecords})
	}
	return t.stores[s]
}

func (s *encodedStore) runtime() processor.Store { return &s.run }

func (s *encodedStore) In(c *ProcessorContext) (plan.Store, error) { return s.run.In(&c.run) }
