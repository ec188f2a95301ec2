package run

import (
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Extension describes an operator that is implemented outside of package topology, such as a stage of a metrics rollup. The
// operator emits records with new keys, and owns one store, which is named after it. topology.Extend adds it to a topology.
type Extension struct {
	Name, Detail string
	// Kind, Properties and Routing are copied to the operator's graph.Node.
	Kind       graph.Kind
	Properties prop.Properties
	Routing    graph.Routing
	// Format names the layout of the store.
	Format string
	// Key and Value are the serdes of the results.
	Key, Value Format
	// Compile creates the operator. It must register a [Stateful] that also implements [Timed], to set the output
	// watermark.
	Compile Compile
	// Rules lists the rules of a metrics rollup.
	Rules []rollupinfo.Rule
	// Converter converts a metrics rollup's state from before 0.1.
	Converter rollupinfo.Converter
	// Mistakes make Build fail.
	Mistakes []error
}
