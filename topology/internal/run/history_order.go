package run

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// A running app gets today's import of its customers, and a minute later last year's orders. The customers' time must not pass for the
// orders' time meanwhile, or the orders would count as out of order, their timers would fire at once, and their windows would be closed.
// This file finds out whether a task's tables serve only lookups with a history, and if so, keeps their time apart.

// sides says for each of a task's nodes whether it depends on the sources of the tables with a history, or on the other sources, which
// are called streams. A stream-table join belongs to the side of the records that it enriches.
type sides struct {
	g                       *graph.Graph
	tables                  []*graph.Node
	fromTables, fromStreams func(*graph.Node) bool
}

func (i *Instance) findSides() sides {
	s := sides{g: i.Graph}
	for _, h := range i.histories {
		s.tables = append(s.tables, i.sourcesOf(h.table)...)
	}
	causes := func(n *graph.Node) []*graph.Node {
		if n.ReadsTopic() {
			return nil
		}
		return i.Graph.At(inputsBesideLookups(n))
	}
	s.fromTables = walk.Reaches(causes, func(n *graph.Node) bool { return slices.Contains(s.tables, n) })
	s.fromStreams = walk.Reaches(causes, func(n *graph.Node) bool { return n.ReadsTopic() && !slices.Contains(s.tables, n) })
	return s
}

// inputsBesideLookups returns a node's inputs, except for the table of a stream-table join.
func inputsBesideLookups(n *graph.Node) []int {
	if n.Enriches {
		return n.Inputs[:1]
	}
	return n.Inputs
}

// isOn reports whether a node is on a side. A store is on the sides of the processors that use it.
func (s sides) isOn(side func(*graph.Node) bool, n *graph.Node) bool {
	if n.Role == prop.Store {
		return slices.ContainsFunc(s.g.At(s.g.Readers(n.ID)), side)
	}
	return side(n)
}

// meetIn reports whether a node's results depend on the order of old records and table rows.
func (s sides) meetIn(n *graph.Node, histories []*History) bool {
	if s.isOn(s.fromTables, n) && s.isOn(s.fromStreams, n) {
		return true
	}
	return n.Enriches && slices.ContainsFunc(s.g.StoredTables(n), func(table *graph.Node) bool {
		if s.fromTables(n) {
			return s.fromStreams(table)
		}
		serves := func(h *History) bool { return h.table == table && slices.Contains(h.joins, n.ID) }
		return s.fromTables(table) && !slices.ContainsFunc(histories, serves)
	})
}

// separateTables must be called once all operators are open.
func (i *Instance) separateTables() {
	if len(i.histories) == 0 {
		return
	}
	s := i.findSides()
	if slices.ContainsFunc(i.Graph.At(i.part.Nodes), func(n *graph.Node) bool { return s.meetIn(n, i.histories) }) {
		return
	}
	var indexes []int
	for _, source := range s.tables {
		indexes = append(indexes, i.sourceIndexes[source.ID])
	}
	hasTimers := func(side func(*graph.Node) bool) bool {
		return slices.ContainsFunc(i.Graph.At(i.Timers.owners()), func(n *graph.Node) bool { return s.isOn(side, n) })
	}
	i.Ctx.(plan.HistoryContext).SeparateTables(indexes, hasTimers(s.fromStreams))

	for _, stage := range i.Time.stages {
		switch {
		case stage == i.Time.whole && !hasTimers(s.fromTables):
			i.awaitStreams(stage, slices.DeleteFunc(slices.Clone(stage.from), stageOfAny(indexes)))
		case stage.node != nil && stage.node.Enriches && isOnlyInputDownstream(i.Graph, stage.node.Node):
			i.awaitStreams(stage, i.nodes.byID[stage.node.Inputs[0]].stages)
		}
	}
}

func stageOfAny(sources []int) func(*stage) bool {
	return func(s *stage) bool { return slices.Contains(sources, s.source) }
}

// owners returns the IDs of the nodes that have timers.
func (s *TimerService) owners() (nodes []int) {
	for _, q := range s.queues {
		nodes = append(nodes, q.node)
	}
	for _, q := range s.byClock {
		nodes = append(nodes, q.node)
	}
	return nodes
}

// isOnlyInputDownstream reports whether no operator combines a node's results with other records. Those would need its watermark.
func isOnlyInputDownstream(g *graph.Graph, from *graph.Node) bool {
	downstream := walk.From([]*graph.Node{from}, func(n *graph.Node) []*graph.Node { return g.Receivers(n.ID) })
	isOther := func(n *graph.Node) bool { return n.Role != prop.Store && !slices.Contains(downstream, n) }
	return !slices.ContainsFunc(downstream[1:], func(n *graph.Node) bool { return slices.ContainsFunc(g.At(inputsBesideLookups(n)), isOther) })
}

// awaitStreams makes a stage ignore its other inputs for as long as none of its streams has a time, and old records may still come.
func (i *Instance) awaitStreams(s *stage, streams []*stage) {
	if len(streams) == 0 {
		return
	}
	hasTime := func(stream *stage) bool { return stream.out.Time != plan.NoTime }
	hasOldRecords := func(h *History) bool { return h.since() > 0 }
	s.ignores = func(from *stage) bool {
		return !slices.ContainsFunc(streams, hasTime) && !slices.Contains(streams, from) && slices.ContainsFunc(i.histories, hasOldRecords)
	}
}
