package topology

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// This file lets a rebuild read the serving app's changelogs. For a table that is migrated, and from which a sum is derived,
// the rebuild's graph is:
//
//	[previous changelog] -> migrator, which owns the store that the app will adopt
//	                     -> rows -> a scratch copy of the table -> the sum
//
// If the table is kept, there is no migrator. If nothing is derived from it, there is only the migrator.

// rebuildEditor changes copies of a topology and its compiled graph for a rebuild.
type rebuildEditor struct {
	t *Topology
	g *graph.Graph
}

// readChangelogs adds the nodes that read some changelogs. whole is the graph from before all edits.
func (e rebuildEditor) readChangelogs(whole *graph.Graph, inputs []plan.ChangelogInput) {
	sources := run.NewPaths(whole, e.t.code).Sources
	for _, in := range inputs {
		id := slices.IndexFunc(whole.Nodes, func(n *graph.Node) bool { return n.Store != nil && n.Store.Name == in.Store })
		var owner plan.RowOwner
		original := whole.Nodes[id]
		if in.IsHashed {
			owner = e.t.routing(whole, sources, original, original.Routing.Owner).Owner
		}
		e.connect(e.g.Nodes[id], in, owner)
	}
	for _, n := range e.g.Order() {
		for _, input := range n.Senders() {
			n.FromChangelog = n.FromChangelog || e.g.Nodes[input].FromChangelog
		}
	}
}

func (e rebuildEditor) connect(n *graph.Node, in plan.ChangelogInput, owner plan.RowOwner) {
	convert := stores.NewConvert(n.Types, in.Versions)
	source := e.addSource(in.Topic)
	if in.Migrates {
		inputs := []int{source.ID}
		if in.IndexTopic != "" {
			inputs = append(inputs, e.addSource(in.IndexTopic).ID)
		}
		e.addMigrator(n, inputs, convert)
	}
	// The rebuild may run the operator too, for the sake of the stores downstream.
	n.Store = new(*n.Store)
	n.Store.Name = plan.ScratchStore(in.Store)
	n.Store.Topic = ""
	if in.EmitsRows {
		e.replaceInput(n, source, run.ChangelogRows(e.t.code[n.ID].Stored, convert, owner))
	}
}

func (e rebuildEditor) add(n graph.Node, code run.Code) *graph.Node {
	e.t.code = append(e.t.code, code)
	added := e.g.Nodes[e.g.Add(n)]
	added.Chain = added.ID
	return added
}

func (e rebuildEditor) addSource(topic string) *graph.Node {
	records := run.Erase(run.Input[[]byte, []byte]{Key: serde.Bytes, Value: serde.Bytes})
	return e.add(graph.Node{
		Name: topic + ".rows", Kind: graph.Source, Topic: topic, FromChangelog: true,
		Properties: prop.Pure(prop.Source, prop.SameKeys, prop.Records),
		Rank:       int32(2 * len(e.g.Nodes)), // after all ranks that the compiler has assigned
	}, run.Code{Topic: run.NewTopic(records)})
}

// addMigrator adds the node that fills n's store. It has n's windows and time-to-live only so that it gets the same index,
// and can answer queries.
func (e rebuildEditor) addMigrator(n *graph.Node, inputs []int, convert plan.Convert) {
	properties := prop.Pure(prop.Step, prop.SameKeys, prop.Records)
	properties.State = prop.FromInputs
	properties.Past = prop.LatestRow
	e.add(graph.Node{
		Name: n.Name + ".migrate", Kind: "migrate", Inputs: inputs, Properties: properties,
		Store: n.Store, Types: n.Types, Windows: n.Windows, TTL: n.TTL, Rewrite: n.Rewrite, RewriteIndex: n.RewriteIndex,
		Routing: graph.Routing{Refusal: "it is being migrated"},
	}, run.Code{Compile: stores.Migrator(convert), Rows: e.t.code[n.Origin].Rows})
}

// replaceInput turns a table into a plain copy of its changelog. The changelog has a tombstone for each expired row, so
// the copy needs no time-to-live.
func (e rebuildEditor) replaceInput(table, source *graph.Node, rows run.Compile) {
	source.Merged = true
	source.Timed = true
	decoder := pureStep("rows", prop.SameKeys, prop.OneEach)
	decoder.Name = table.Name + ".stored"
	decoder.Inputs = []int{source.ID}
	decoder.Timed = true

	e.g.SetInputs(table, []int{e.add(decoder, run.Code{Compile: rows}).ID})
	table.Properties = graph.PlainTables
	table.TTL = plan.TTL{}
	e.t.code[table.ID].Compile = e.t.code[table.ID].Copy
}
