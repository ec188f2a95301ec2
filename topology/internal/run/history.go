package run

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// History connects a table's past with the stream-table joins that may use it.
type History struct {
	// topics has a history for each input topic that fills the table, in the order in which their rows run if their times are equal.
	topics []plan.History
	i      *Instance
	table  *graph.Node
	// joins has the IDs of those joins, and sources the IDs of the task's sources whose records reach them.
	joins, sources []int
}

// StreamLookup describes the lookup that a stream-table join is making. It may lead to several stored tables.
type StreamLookup struct {
	// Join is nil between such lookups.
	Join *graph.Node
	// Time is the event time of the stream's record.
	Time int64
}

// VersionWriter returns the Sink that passes a table's input to add.
type VersionWriter func(add func(key []byte, v plan.Version)) any

// OpenHistory returns the history of a table that is being compiled, or nil if no lookup will use one.
func (i *Instance) OpenHistory(table *graph.Node, write VersionWriter) *History {
	ctx, readsHistories := i.Ctx.(plan.HistoryContext)
	if !readsHistories || i.Graph.Nodes[table.Origin].TTL.Wall {
		return nil
	}
	path := pathOfRows(i.Graph, table)
	inputs := slices.DeleteFunc(slices.Clone(path), func(n *graph.Node) bool { return n.Role != prop.Source })
	slices.SortFunc(inputs, func(a, b *graph.Node) int { return cmp.Compare(i.Time.Rank(a), i.Time.Rank(b)) })
	h := &History{i: i, table: table}
	spec := plan.HistorySpec{
		Table: table.Store.Name, IsVersioned: table.Store.Kind == state.Versioned, IsMerged: len(inputs) > 1 || len(i.sourcesOf(table)) > 1,
	}
	for _, join := range i.Graph.At(i.part.Nodes) {
		if !table.Joined || path == nil || !h.serves(join, inputs) {
			continue
		}
		h.joins = append(h.joins, join.ID)
		for _, n := range walk.From(i.Graph.At(join.Inputs[:1]), i.sendersInTask) {
			if n.ReadsTopic() {
				h.sources = append(h.sources, n.ID)
			}
			spec.HoldsRecords = spec.HoldsRecords || !isImmediate(n) || n.InPlace // a processor can also change a record's time
		}
	}
	for _, input := range inputs {
		spec.Topic = input.Topic
		spec.LoadFirst = input.LoadFirst
		spec.Source = i.sourceIndexes[i.carrierOf(input, table).ID]
		if len(h.joins) == 0 {
			ctx.NoteTable(spec.Topic, spec.Source)
			continue
		}
		spec.Extract = newExtractor(i, input, path, write).extract
		h.topics = append(h.topics, ctx.History(spec))
	}
	if len(h.topics) == 0 || slices.Contains(h.topics, nil) {
		return nil
	}
	i.histories = append(i.histories, h)
	return h
}

// pathOfRows returns the nodes from the sources to a table, or to the table's original if it is a copy, in topological order. It
// returns nil unless the table's rows follow from input topics, record by record.
func pathOfRows(g *graph.Graph, table *graph.Node) []*graph.Node {
	if table.Store.Kind != state.Versioned { // a versioned table's copy reads the table's input
		table = g.Nodes[table.Origin]
	}
	if table.Past != prop.LatestRow {
		return nil // the copy of an aggregation
	}
	hasOtherCauses := func(n *graph.Node) bool {
		if n.Role == prop.Source && !isForeignInput(g, n) {
			return true
		}
		return !isImmediate(n) || n.FromChangelog
	}
	inputsOf := func(n *graph.Node) []*graph.Node { return g.At(n.Inputs) }
	upstream := walk.From(inputsOf(table), inputsOf)
	if slices.ContainsFunc(upstream, hasOtherCauses) {
		return nil
	}
	path := slices.DeleteFunc(g.Order(), func(n *graph.Node) bool { return !slices.Contains(upstream, n) })
	return append(path, table)
}

// isForeignInput reports whether a source reads all of a topic that the app doesn't write.
func isForeignInput(g *graph.Graph, source *graph.Node) bool {
	return len(g.Topics().Feeding(source)) == 0 && !source.Feedback && source.Start != plan.Latest
}

// carrierOf returns the task's source through which an input's rows reach a table. If there are several, it prefers a repartition,
// whose history covers all of the input's partitions.
func (i *Instance) carrierOf(input, table *graph.Node) *graph.Node {
	isRepartition := func(n *graph.Node) bool { return n != input && slices.Contains(i.Graph.Upstream(n), input) }
	sources := i.sourcesOf(table)
	if at := slices.IndexFunc(sources, isRepartition); at >= 0 {
		return sources[at]
	}
	return input
}

// isImmediate reports whether a node's results follow from the current record, at once.
func isImmediate(n *graph.Node) bool {
	return n.State == prop.Stateless && n.Holds == prop.HoldsNothing && n.Time == prop.Timeless && n.Clock == prop.NoClock
}

// serves reports whether a node is a stream-table join that may use the history. It may not if its own stream fills the table,
// because it is then meant to miss each key's first record.
func (h *History) serves(join *graph.Node, inputs []*graph.Node) bool {
	g := h.i.Graph
	if !join.Enriches || !slices.Contains(g.StoredTables(join), h.table) {
		return false
	}
	return !slices.ContainsFunc(g.Upstream(g.Nodes[join.Inputs[0]]), func(n *graph.Node) bool { return slices.Contains(inputs, n) })
}

// sourcesOf returns the task's sources whose records reach a node.
func (i *Instance) sourcesOf(n *graph.Node) []*graph.Node {
	return slices.DeleteFunc(walk.From([]*graph.Node{n}, i.sendersInTask), func(n *graph.Node) bool { return !n.ReadsTopic() })
}

func (i *Instance) sendersInTask(n *graph.Node) []*graph.Node {
	if n.ReadsTopic() {
		return nil
	}
	return i.Graph.SendersOf(n)
}

// HasHistory reports whether a join may use the history of any table. Call it once all operators are compiled.
func (i *Instance) HasHistory(join *graph.Node) bool {
	return slices.ContainsFunc(i.histories, func(h *History) bool { return slices.Contains(h.joins, join.ID) })
}

// historiesFor returns the histories that a source's records may need.
func (i *Instance) historiesFor(source *graph.Node) (needed []*History) {
	for _, h := range i.histories {
		if slices.Contains(h.sources, source.ID) {
			needed = append(needed, h)
		}
	}
	return needed
}

// awaitHistories makes the source's old records wait until the task has read the histories.
func (s *source) awaitHistories(histories []*History) {
	if len(histories) == 0 {
		return
	}
	next := s.before
	s.before = func(r *plan.Record) (ready bool, err error) {
		ready = true
		time := s.envelope.Time.UnixMilli()
		for _, h := range histories {
			if time < h.since() && !h.prepare(time) {
				ready = false
			}
		}
		if !ready || next == nil {
			return ready, nil
		}
		return next(r)
	}
}
