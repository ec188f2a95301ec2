package run

import (
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/rollupinfo"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/serde"
)

// Extension is the argument of topology.Extend: an operator that another package below topology implements. It turns values of
// type V into values of type R with new keys, and has one store with its name.
type Extension[K, V, R any] struct {
	Name, Detail string
	// Kind, Properties and Routing are those of its node.
	Kind       graph.Kind
	Properties prop.Properties
	Routing    graph.Routing
	// Format names the layout of the store.
	Format string
	// Key and Value are the serdes of the results.
	Key   serde.Serde[K]
	Value serde.Serde[R]
	// Compile creates the operator. It must add a [Stateful] that is [Timed] to the instance, which sets the watermark of the results.
	Compile func(*Instance, *graph.Node) Sink[K, V]
	// Rules are those of a metrics rollup.
	Rules []rollupinfo.Rule
	// Mistakes make Build fail.
	Mistakes []error
}
