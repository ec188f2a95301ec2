package run

import (
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Overwrites returns the places in which a record that an operator processes late can replace a newer value of its key, for
// plan.HeaderOverwrites. These are tables of the latest values, compacted topics, and targets that upsert. If the record is an
// update of a table, they are all tables and outputs that follow, because their readers take the last update for the current row.
// The search ends at other tables: they add the record to what they have, and emit an update that is new.
func Overwrites(g *graph.Graph, code []Code, operator int) string {
	isTable := func(n *graph.Node) bool { return n.Store != nil && code[n.Origin].Rows != nil }
	var getsUpdates func(id int) bool
	getsUpdates = func(id int) bool {
		inputs := g.Nodes[id].Flows()
		if g.Nodes[id].Holds == prop.HoldsUnmatched { // the updates of its table only release records
			inputs = inputs[:1]
		}
		return slices.ContainsFunc(inputs, func(input int) bool {
			return !g.Nodes[input].Final() && (isTable(g.Nodes[input]) || getsUpdates(input))
		})
	}
	var places []string
	update := getsUpdates(operator)
	for next, j := []int{operator}, 0; j < len(next); j++ {
		switch n := g.Nodes[next[j]]; {
		case isTable(n):
			if update || (n.Past == prop.LatestRow && n.Store.Kind == state.KeyValue) {
				places = append(places, "table "+n.Name)
			}
		case n.Role != prop.Sink:
			for _, reader := range g.Receivers(n.ID) {
				if !slices.Contains(next, reader.ID) {
					next = append(next, reader.ID)
				}
			}
		case n.Durable && (update || n.Upserts):
			places = append(places, "sink "+n.Name)
		case !n.Durable && (update || n.Compacted):
			places = append(places, "topic "+n.Topic)
		}
	}
	slices.Sort(places)
	return strings.Join(slices.Compact(places), ",")
}
