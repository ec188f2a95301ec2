package run

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// This file predicts whether a source record will miss in a lookup, so that its task can wait for the row first.
//
// A record keeps its key from the source to the lookup, because a new key would need a repartition. So a hit costs only one more
// lookup, mostly in the cache. But a key without a row isn't a miss yet:
//
//   - A filter may reject the record first, as it rejects the page views of anonymous visitors.
//   - The record may add the row itself, as it does if it is counted and then looks up its count.
//
// A trial finds that out. It passes a copy of the record through the filters and branches, and through the mappings before them.
// Any other operator is assumed to pass the record on, which at worst causes a needless wait.

var _ plan.Lookahead = (*Instance)(nil)

// RowCheck reports whether a table lacks the row for a key at an event time.
type RowCheck func(key AnyField, at int64) (lacks bool, err error)

// AwaitRows declares that the inlet's operator looks up the key of each record in its table, and that a record should wait if
// check finds no row. check runs while [current.Predicting] is set.
func (in *Inlet) AwaitRows(check RowCheck) { in.lookup = &lookup{in: in, lacksRow: check} }

// AllowTrials declares that the inlet's operator has no state, and no effect other than through its inlet and its outlets.
func (in *Inlet) AllowTrials() { in.allowsTrials = true }

// lookup is a stream-table join, with the paths that lead to it. The paths are nil until a source needs them.
type lookup struct {
	in       *Inlet
	lacksRow RowCheck
	// rowSources has the indexes of the sources that feed the table.
	rowSources  []int
	isVersioned bool
	// toJoin and toTable hold the nodes from which a record can get to the join, or to one of the table's stores, during its own turn.
	toJoin, toTable map[int]bool
	// next returns a node's readers on those paths. needsTrial reports whether a record that has reached a node may yet be
	// filtered out on them.
	next       func(*node) []*node
	needsTrial func(*node) bool
}

func (l *lookup) findPaths() {
	i := l.in.I
	join := i.Graph.Nodes[l.in.node]
	for _, id := range i.Paths.Sources.From(join.Tables) {
		l.rowSources = append(l.rowSources, i.sourceIndexes[id])
	}
	tables := i.Graph.StoredTables(join)
	l.isVersioned = slices.ContainsFunc(tables, func(n *graph.Node) bool { return n.Store.Kind == state.Versioned })
	l.toJoin = passingTo(i.Graph, join)
	l.toTable = passingTo(i.Graph, tables...)
	l.next = walk.Memo(func(n *node, _ func(*node) []*node) []*node { return l.readersOnPaths(n) })
	l.needsTrial = walk.Memo(func(n *node, needsTrial func(*node) bool) bool {
		canTry := len(n.inlets) == 1 && n.inlets[0].allowsTrials
		if canTry && n.Emits != prop.OneEach {
			return true
		}
		return (canTry || n.forwards || n.ReadsTopic()) && slices.ContainsFunc(l.next(n), needsTrial)
	})
}

// passingTo returns the targets, and the nodes in their task whose records can reach them without being held back.
func passingTo(g *graph.Graph, targets ...*graph.Node) map[int]bool {
	holdsBack := func(n *graph.Node) bool { return n.Holds == prop.HoldsRecords || n.Holds == prop.HoldsCalls }
	passing := map[int]bool{}
	walk.From(targets, func(n *graph.Node) []*graph.Node {
		passing[n.ID] = true
		if n.ReadsTopic() {
			return nil
		}
		return slices.DeleteFunc(g.SendersOf(n), holdsBack)
	})
	return passing
}

func (l *lookup) readersOnPaths(n *node) (readers []*node) {
	i := l.in.I
	for _, reader := range i.Graph.Receivers(n.ID) {
		if !reader.ReadsTopic() && (l.toJoin[reader.ID] || l.toTable[reader.ID]) {
			readers = append(readers, i.nodes.byID[reader.ID])
		}
	}
	return readers
}

// lookahead is a source's part in predictions.
type lookahead struct {
	*source
	// lookups lists the joins in which the source's records can miss.
	lookups []*lookup
	// partial is the scratch record of decodeKeyAndTime.
	partial plan.Record
}

func newLookahead(s *source) *lookahead {
	records := s.decoder.input.Records
	ahead := &lookahead{source: s}
	for _, n := range s.I.nodes.ordered {
		if len(n.inlets) == 0 || n.inlets[0].lookup == nil {
			continue
		}
		l := n.inlets[0].lookup
		if l.toJoin == nil {
			l.findPaths()
		}
		hasSameKeys := l.in.records.key.goType == records.key.goType // otherwise an operator on the way adds or drops a window
		alwaysAddsRow := l.toTable[s.node] && !s.needsTrial(l)
		if l.toJoin[s.node] && hasSameKeys && !alwaysAddsRow {
			ahead.lookups = append(ahead.lookups, l)
		}
	}
	return ahead
}

// needsTrial is false if a record can hold several values, because a trial would follow only the first.
func (s *source) needsTrial(l *lookup) bool {
	return s.sendEach == nil && l.needsTrial(s.I.nodes.byID[s.node])
}

// WouldMiss implements plan.Lookahead.
func (i *Instance) WouldMiss(source int, r *plan.Record, turn plan.Turn, rows int) (operator string, misses bool) {
	n := i.nodes.byID[i.part.Sources[source]]
	if n.lookahead == nil {
		n.lookahead = newLookahead(i.sources[source])
	}
	if r.Key == nil || r.Value == nil { // no row would change what a join does with such a record
		return "", false
	}
	for _, l := range n.lookahead.lookups {
		if !slices.Contains(l.rowSources, rows) {
			continue
		}
		if misses, err := n.lookahead.predict(l, r, turn); misses && err == nil { // Process will meet the error again, and apply the policy
			return l.in.Operator, true
		}
	}
	return "", false
}

// predict reports whether a record would reach a lookup and find no row.
func (s *lookahead) predict(l *lookup, record *plan.Record, turn plan.Turn) (misses bool, err error) {
	i := s.I
	stamp := i.Stamp
	i.Stamp = plan.Stamp{Turn: turn}
	i.Predicting = true
	defer func() {
		i.Stamp = stamp
		i.Predicting = false
	}()
	defer plan.Catch(&err)

	r, err := s.decodeKeyAndTime(record, l.isVersioned)
	records := s.decoder.input.Records
	if err != nil || !records.hasKey(r) {
		return false, err
	}
	lacksRow, err := l.lacksRow(records.key.in(r), records.Envelope(r).Time.UnixMilli())
	if err != nil || !lacksRow || !s.needsTrial(l) {
		return lacksRow, err
	}

	clone := plan.CloneRecord(*record) // a function may change a value that shares memory with the record
	s.peeked = nil
	if err := s.read(&clone); err != nil {
		return false, err
	}
	t := trial{lookup: l}
	t.passOn(i.nodes.byID[s.node], s.record)
	return t.reachesJoin && !t.reachesTable, nil
}

// decodeKeyAndTime returns a decoded record whose value may be missing. Its event time is valid only if needsTime is set.
func (s *lookahead) decodeKeyAndTime(record *plan.Record, needsTime bool) (AnyRecord, error) {
	if s.peeked == record {
		return s.record, nil
	}
	partial := &s.partial
	*partial = *record
	if !needsTime || s.decoder.eventTime == nil {
		partial.Value = nil
	}
	s.peeked = nil
	prepared, _ := s.forSerdes(partial)
	err := s.decoder.decode(prepared, s.record)
	*partial = plan.Record{}
	return s.record, err
}

// trial follows one record towards a lookup.
type trial struct {
	*lookup
	reachesJoin, reachesTable bool
}

// passOn follows a result of a node.
func (t *trial) passOn(from *node, r AnyRecord) {
	for _, n := range t.next(from) {
		switch {
		case !t.needsTrial(n):
			t.reachesJoin = t.reachesJoin || t.toJoin[n.ID]
			t.reachesTable = t.reachesTable || t.toTable[n.ID]
		case n.forwards:
			t.passOn(n, r)
		default:
			_ = t.run(n, r) // if the error policy skips this result, the record's other results and branches still go on
		}
	}
}

// run passes a record to an operator whose outlets lead to the trial instead of their readers.
func (t *trial) run(n *node, r AnyRecord) (err error) {
	defer plan.Catch(&err)
	for _, id := range append(slices.Clip(n.sideOutputs), n.ID) {
		from := t.in.I.nodes.byID[id]
		if o := from.outlet; o != nil {
			defer func(original AnyOutlet) { *o = original }(*o)
			o.to = func(result AnyRecord) error {
				t.passOn(from, result)
				return nil
			}
		}
	}
	return toOperator(n.ID, n.sink(0).Process, r)
}
