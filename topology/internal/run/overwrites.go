package run

import (
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Overwrites lists the places where redriving a record through an operator could overwrite a newer value for the same
// key. The result goes into plan.HeaderOverwrites.
//
// These places are latest-value tables, compacted topics, and sinks that upsert. If the record is itself a table
// update, any downstream table or output is affected, because readers treat the last update as the current row. The
// search stops at tables, since they apply the record to their state and emit a fresh update.
func (p *Paths) Overwrites(operator int) string {
	g := p.g
	var places []string
	update := p.getsUpdates(operator)
	walk.From([]*graph.Node{g.Nodes[operator]}, func(n *graph.Node) []*graph.Node {
		switch {
		case isTable(n, p.code):
			if update || (n.Past == prop.LatestRow && n.Store.Kind == state.KeyValue) {
				places = append(places, "table "+n.Name)
			}
		case n.Role != prop.Sink:
			return g.Receivers(n.ID)
		case n.Durable && (update || n.Upserts):
			places = append(places, "sink "+n.Name)
		case !n.Durable && (update || n.Compacted):
			places = append(places, "topic "+n.Topic)
		}
		return nil
	})
	slices.Sort(places)
	return strings.Join(slices.Compact(places), ",")
}

// getsUpdates returns a function that reports whether a node's input records include a table's updates.
func getsUpdates(g *graph.Graph, code []Code) func(id int) bool {
	return walk.Memo(func(id int, getsUpdates func(int) bool) bool {
		inputs := g.Nodes[id].Flows()
		if g.Nodes[id].Holds == prop.HoldsUnmatched { // a waiting join doesn't pass on its table's updates, so ignore that input
			inputs = inputs[:1]
		}
		return slices.ContainsFunc(inputs, func(input int) bool {
			return !g.Nodes[input].Final() && (isTable(g.Nodes[input], code) || getsUpdates(input))
		})
	})
}
