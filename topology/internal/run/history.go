package run

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// History connects a table's [plan.History] with the stream-table joins that may use it.
type History struct {
	plan.History
	i     *Instance
	table *graph.Node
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
	if path == nil {
		return nil
	}
	h := &History{i: i, table: table}
	spec := plan.HistorySpec{
		Table: table.Store.Name, Topic: path[0].Topic, Source: i.sourceIndexes[i.sourcesOf(table)[0].ID],
		IsVersioned: table.Store.Kind == state.Versioned, LoadFirst: path[0].LoadFirst,
	}
	for _, join := range i.Graph.At(i.part.Nodes) {
		if !table.Joined || !h.serves(join, path[0]) {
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
	if len(h.joins) == 0 {
		ctx.NoteTable(spec.Topic, spec.Source)
		return nil
	}
	spec.Extract = newExtractor(i, path, write).extract
	h.History = ctx.History(spec)
	if h.History == nil {
		return nil
	}
	i.histories = append(i.histories, h)
	return h
}

// pathOfRows returns the nodes from a source to a table, or to the table's original if it is a copy. It returns nil unless the
// table's rows follow from one input topic, record by record.
func pathOfRows(g *graph.Graph, table *graph.Node) []*graph.Node {
	if table.Store.Kind != state.Versioned { // a versioned table's copy reads the table's input
		table = g.Nodes[table.Origin]
	}
	if table.Past != prop.LatestRow {
		return nil // the copy of an aggregation
	}
	path := []*graph.Node{table}
	for n := table; n.Role != prop.Source; {
		if len(n.Inputs) != 1 {
			return nil
		}
		n = g.Nodes[n.Inputs[0]]
		if !isImmediate(n) || n.FromChangelog {
			return nil
		}
		path = append(path, n)
	}
	slices.Reverse(path)
	source := path[0]
	if isOwnOutput := len(g.Topics().Feeding(source)) > 0; isOwnOutput || source.Feedback || source.Start == plan.Latest {
		return nil
	}
	return path
}

// isImmediate reports whether a node's results follow from the current record, at once.
func isImmediate(n *graph.Node) bool {
	return n.State == prop.Stateless && n.Holds == prop.HoldsNothing && n.Time == prop.Timeless && n.Clock == prop.NoClock
}

// serves reports whether a node is a stream-table join that may use the history. It may not if its own stream fills the table,
// because it is then meant to miss each key's first record.
func (h *History) serves(join, source *graph.Node) bool {
	g := h.i.Graph
	if !join.Enriches || !slices.Contains(g.StoredTables(join), h.table) {
		return false
	}
	return !slices.Contains(g.Upstream(g.Nodes[join.Inputs[0]]), source)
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
			if time < h.Since() && !h.Prepare(time) {
				ready = false
			}
		}
		if !ready || next == nil {
			return ready, nil
		}
		return next(r)
	}
}

// NoteRecord must be called with the event time of each record that the table processes. h may be nil.
func (h *History) NoteRecord(time int64) {
	if h != nil && h.i.Stamp.Time != plan.NoTime {
		h.NoteRow(time)
	}
}

// LookupTime returns the time for which the current lookup needs a row. It returns false unless the lookup must use the history.
//
// A window's or a timer's result sees an unversioned table as it is when the result is emitted.
func (h *History) LookupTime() (int64, bool) {
	lookup, stamp := &h.i.Lookup, &h.i.Stamp
	if lookup.Join == nil {
		return 0, false
	}
	time := lookup.Time
	if stamp.Origin == plan.Created && h.table.Store.Kind != state.Versioned {
		time = max(time, stamp.Time)
	}
	return time, time < h.Since() && !stamp.Redriven && slices.Contains(h.joins, lookup.Join.ID)
}
