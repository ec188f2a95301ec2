// Package encoded provides a processor store for packages that define their own row layout, such as eventsource.
package encoded

import (
	"github.com/leatlog/leat/internal/engine/bridge"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology"
)

// Store is a processor store that holds raw bytes. It has no cache, so every write becomes a changelog record. If a read or
// write fails, the task stops, even if the processor ignores the error.
//
// A query must specify its partition, because the row keys differ from the input's keys.
type Store struct {
	topology.ProcessorStore
	topology.Queryable[[]byte, []byte]
	inner bridge.EncodedStore[topology.ProcessorContext]
}

// NewStore returns a store. Its row keys must follow the layout that spec.Kind requires.
func NewStore(spec state.Spec) *Store {
	// Entities declare their stores before there is a topology. Any builder will do, because a store isn't tied to it.
	declared, inner := bridge.Open(topology.New()).NewEncodedStore(spec)
	return &Store{ProcessorStore: declared, Queryable: inner, inner: inner}
}

// In returns the current task's part of the store. The result is valid for as long as c is.
func (s *Store) In(c *topology.ProcessorContext) (plan.Store, error) { return s.inner.In(c) }

// WithAgent makes each task call start to create an agent, which can act even when no records arrive. Set waits if the store
// holds pending work during normal operation. WithAgent returns s.
func (s *Store) WithAgent(waits bool, start func(*topology.ProcessorContext, plan.AgentContext) (plan.Agent, error)) *Store {
	s.inner.SetAgent(waits, start)
	return s
}

// Agent returns the current task's agent. See [Store.WithAgent].
func (s *Store) Agent(c *topology.ProcessorContext) plan.Agent { return s.inner.Agent(c) }

// RoutedBy declares which record key each row belongs to, so that a rescale can move the row to the right task. Without it, a
// rescale is refused. Call RoutedBy before adding the store to a topology. It returns s.
//
// keyOf maps a row key to the record key, as encoded by the serde named keyFormat. If keyOf returns nil, the row describes the
// whole task and is copied to each new task.
func (s *Store) RoutedBy(keyFormat string, keyOf func(rowKey []byte) []byte) *Store {
	s.inner.SetRouting(keyFormat, keyOf)
	return s
}
