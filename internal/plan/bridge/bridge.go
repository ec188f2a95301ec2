// Package bridge lets Leat's own packages use parts of package topology that aren't in the public API.
//
// These public types embed a [sealed.Value], whose content [sealed.Open] returns:
//
//	*topology.Topology         a [Builder]
//	*topology.Topic[K, V]      the plan.TopicSettings with which the topic was declared
//	topology.Queryable[K, V]   the [Rows] of the store
//
// Package topology imports this package, so its types appear here as type parameters.
package bridge

import (
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/state"
)

// Builder adds to a topology what only package eventsource needs. The type parameters stand for topology.Expectation,
// topology.ProcessorStore and topology.ProcessorContext.
type Builder[Expectation, Store, Context any] interface {
	// AddMistake makes Build fail, with a message about an operator.
	AddMistake(operator, message string)
	// DeclareEntity adds an event-sourced entity to the plan. expectations is keyed by message type.
	DeclareEntity(e entityinfo.Entity, expectations map[string][]Expectation)
	// NewEncodedStore returns both views of a processor store that holds raw bytes: the one that a processor declares, and
	// the one that reads and writes it. Like any processor store, it can be used in any topology.
	NewEncodedStore(state.Spec) (Store, EncodedStore[Context])
}

// EncodedStore is a processor store that holds raw bytes. Context stands for topology.ProcessorContext.
type EncodedStore[Context any] interface {
	sealed.Holder[Rows[[]byte, []byte]]
	// In returns the current task's part of the store. The result is valid for as long as the context is.
	In(*Context) (plan.Store, error)
	// Agent returns the current task's agent.
	Agent(*Context) plan.Agent
	// AwaitsUpstream reports whether the processor is an entity whose late messages must wait for earlier input.
	AwaitsUpstream(*Context) bool
	// SetAgent makes each task call start to create an agent, which can act even when no records arrive. Set waits if the
	// store holds pending work during normal operation.
	SetAgent(waits bool, start func(*Context, plan.Context) (plan.Agent, error))
	// SetRouting declares which record key each row belongs to, so that a rescale can move the row to the right task.
	// Without it, a rescale is refused. Call SetRouting before adding the store to a topology.
	//
	// keyOf maps a row key to the record key, as encoded by the serde named keyFormat. If keyOf returns nil, the row
	// describes the whole task and is copied to each new task.
	SetRouting(keyFormat string, keyOf func(rowKey []byte) []byte)
}

// Rows describes the rows of a topology.Queryable[K, V]. It returns an error if there is no store to query.
type Rows[K, V any] func() (statekey.Rows[K, V], error)

// ReaderOf returns a decoder for the rows of a topology.Queryable[K, V], or an error if there is no store to query.
func ReaderOf[K, V any](queryable sealed.Holder[Rows[K, V]]) (statekey.Reader[K, V], error) {
	describe := sealed.Open(queryable)
	rows, err := describe()
	return statekey.ReaderOf(rows), err
}

// BuildError lists all the mistakes in a program's topology.
type BuildError struct {
	// Mistakes holds one line per mistake, with the call site, the operator's name and a suggested fix.
	Mistakes []string
}

// Error implements error.
func (e *BuildError) Error() string {
	count := "1 mistake"
	if len(e.Mistakes) != 1 {
		count = fmt.Sprintf("%d mistakes", len(e.Mistakes))
	}
	return fmt.Sprintf("topology: %s in the program:\n\t%s", count, strings.Join(e.Mistakes, "\n\t"))
}
