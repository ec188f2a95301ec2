package topology

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// DiscardClosed lets a windowed aggregation's store forget its closed windows after their [Retention], even if the
// results go to a [Compacted] topic or to a sink that upserts.
//
// Without this option, such a store keeps each window until retention has deleted the window's input, so that a deploy
// can correct the output. That takes about as much space as the output needs for the same period. With the option,
// past results stay as they were written.
func DiscardClosed() WindowOption { return option(func(o *options) { o.discardsClosed = true }) }

// linkKeyedOutputs finds the outputs that are updated by key, and the windowed stores that must be able to correct them.
func (t *Topology) linkKeyedOutputs(g *graph.Graph) {
	for _, part := range g.SubTopologies {
		for _, id := range part.Sinks {
			sink := g.Nodes[id]
			isCompacted := sink.Role == prop.Sink && sink.Calls == prop.NoCalls && t.declared[sink.Topic].Compacted
			sink.UpdatedByKey = sink.Upserts || isCompacted
			readsOutput := func(n *graph.Node) bool { return isCompacted && n.Role == prop.Source && n.Topic == sink.Topic }
			if !sink.UpdatedByKey || slices.ContainsFunc(g.Nodes, readsOutput) { // the app would take corrections for new input
				continue
			}
			if from := originOfRows(g, sink); from.MayKeepClosed {
				from.KeepsClosed = true
				sink.WindowsOf = from.Store.Name
			}
		}
	}
}

// originOfRows returns the nearest operator upstream of a sink that does more than filter or map single results.
func originOfRows(g *graph.Graph, sink *graph.Node) *graph.Node {
	n := g.Nodes[sink.Inputs[0]]
	for mapsSingleResults(n) {
		n = g.Nodes[n.Inputs[0]]
	}
	return n
}

func mapsSingleResults(n *graph.Node) bool {
	isFunction := n.Role == prop.Step && n.State == prop.Stateless && len(n.Inputs) == 1
	return isFunction && n.Calls != prop.GlobalLookup && n.Emits != prop.WindowUpdates
}

// outputOf describes what a sink writes.
func (t *Topology) outputOf(g *graph.Graph, sink *graph.Node) plan.Output {
	output := plan.Output{Keyed: sink.UpdatedByKey, WindowsOf: sink.WindowsOf, Columns: sink.Columns}
	if writesRows := sink.WindowsOf != "" || g.Nodes[sink.Inputs[0]].Emits == prop.Updates; writesRows {
		if values := stores.ShapeOf(t.code[sink.Origin].Topic.Value); len(values.Structs) > 0 {
			output.Values = values
		}
	}
	return output
}
