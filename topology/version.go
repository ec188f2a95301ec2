package topology

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/pass"
)

// VersionOption is the result of [Version], which fits every operator.
type VersionOption interface {
	Option
	RepartitionOption
	StoreOption
	SinkOption
}

// Version sets an operator's version, which is 1 by default. Leat can't see inside your functions, so raise the version
// when a change should also apply to past records:
//
//	totals := byShop.Aggregate("totals", Totals.Add, topology.Version(2))
//
// The next deploy will rebuild the operator's store, and all stores downstream of the operator, from the input topics.
// The previous program keeps running meanwhile. Table outputs then receive the rows that have changed, while streams
// repeat nothing. Any other number triggers a rebuild, so a rollback works in the same way.
//
// If a store can't be rebuilt exactly, for example because its input has expired, the deploy is refused. See
// docs/guides/change.md.
func Version(number int) VersionOption { return option(func(o *options) { o.version = &number }) }

// setVersion applies [Version] to a node.
func (t *Topology) setVersion(n *graph.Node, o *options) {
	if o.version == nil {
		return
	}
	if *o.version < 1 {
		t.mistake(n.Name, "Version is %d: use 1 or a greater number", *o.version)
	}
	if *o.version > 1 {
		n.Version = *o.version
	}
}

// planRebuild implements [plan.Physical.ForRebuild] for a compiled graph.
func (t *Topology) planRebuild(whole *graph.Graph, operators []string) *plan.Physical {
	isNamed := func(id int) bool { return slices.Contains(operators, whole.Nodes[id].Name) }
	g := pass.Prune(whole, func(n *graph.Node) bool {
		// A branch or a processor sends to all of its side outputs, whether or not they have readers.
		return isNamed(n.ID) || (n.Role == prop.SideOutput && isNamed(n.Inputs[0]))
	})
	g.WithoutEffects = true
	p := t.plan(g)
	return &plan.Physical{SubTopologies: p.SubTopologies, Declared: p.Declared, Schemas: p.Schemas}
}
