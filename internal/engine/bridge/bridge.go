// Package bridge lets Leat's own packages use parts of package topology that aren't in the public API.
//
// Package topology sets the function variables when it is initialized, and they never change afterwards. Because topology
// imports this package, its types appear here as any. A function panics if an argument doesn't have the documented type.
//
// One more hook, Extend, lives in topology/internal/run, because its arguments have types from that package.
package bridge

import (
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/state"
)

var (
	// AddMistake makes Build fail for the *topology.Topology t, with a message about an operator.
	AddMistake func(t any, operator, message string)

	// DeclareEntity adds an event-sourced entity to the plan of the *topology.Topology t. expectations is a
	// map[string][]topology.Expectation, keyed by message type.
	DeclareEntity func(t any, e entityinfo.Entity, expectations any)

	// CreateCommand returns the command line that creates a topology.Topic, as declared, on the cluster with the given addresses.
	CreateCommand func(topic any, bootstrap ...string) string

	// NewEncodedStore returns a processor store that holds raw bytes. Use it through package stream/internal/encoded.
	NewEncodedStore func(state.Spec) EncodedStore

	// Rows returns the statekey.Rows of a topology.Queryable. Use it through [ReaderOf].
	Rows func(queryable any) (any, error)
)

// ReaderOf returns a decoder for the rows of a topology.Queryable[K, V], or an error if there is no store to query.
func ReaderOf[K, V any](queryable any) (statekey.Reader[K, V], error) {
	rows, err := Rows(queryable)
	if err != nil {
		return statekey.Reader[K, V]{}, err
	}
	return statekey.ReaderOf(rows.(statekey.Rows[K, V])), nil
}

// EncodedStore is a processor store that holds raw bytes. Package stream/internal/encoded wraps it with typed methods, and
// documents them. The argument c is always a *topology.ProcessorContext.
type EncodedStore interface {
	In(c any) (plan.Store, error)
	Agent(c any) plan.Agent
	SetAgent(waits bool, start func(c any, ctx plan.AgentContext) (plan.Agent, error))
	SetRouting(keyFormat string, keyOf func(rowKey []byte) []byte)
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
