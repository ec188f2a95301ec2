package run

import (
	"fmt"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// This file has what operators need when a deploy adds them to an app that has already processed records. See package deploy.

// RowSource is a table that can pass its rows on once more.
type RowSource interface {
	// EmitRows emits the rows whose encoded keys are not before from, in order. Before each, it calls stop with the key, and
	// returns if that reports true.
	EmitRows(from []byte, stop func(key []byte) bool) error
	// EmitDifferences is like EmitRows, but emits only the rows that differ from the store before a rebuild, and a
	// removal for each key that only that store has. It calls stop for every key in either store.
	EmitDifferences(previous Previous, from []byte, stop func(key []byte) bool) error
}

// Previous is an operator's store from before a rebuild, with the windows that the operator had then.
type Previous struct {
	plan.Store
	Windows *plan.Windows
}

// AddRowSource tells the instance how the table of a node passes on its rows, while that is compiled.
func (i *Instance) AddRowSource(n *graph.Node, table RowSource) { i.nodes.byID[n.ID].rows = table }

// longestCursor limits the part of a key that a task commits with its offsets.
const longestCursor = 200

// Backfill implements plan.Backfiller.
func (i *Instance) Backfill(b *plan.Backfill, from []byte, limit int) (rows int, next []byte, err error) {
	var table RowSource
	i.backfill = make([]route, len(i.nodes.byID))
	defer func() { i.backfill = nil }()
	for _, n := range i.nodes.ordered {
		if isNew, gets := b.Receivers[n.Name]; isNew {
			i.backfill[n.ID] = takesRows
		} else if gets {
			i.backfill[n.ID] = passesRows
		}
		if n.Store != nil && n.Store.Name == b.Store {
			table = n.rows
		}
	}
	if table == nil {
		return 0, nil, fmt.Errorf("store %q cannot pass its rows to new operators, which is a bug in Leat: please report it", b.Store)
	}
	var last []byte
	i.record = nil
	stop := func(key []byte) bool {
		if rows > 0 && (rows >= limit || i.Ctx.Interrupted()) {
			if cursor := shortestAfter(last, key); len(cursor) <= longestCursor {
				next = cursor
				return true
			}
		}
		i.Stamp = i.Time.Unordered() // a correction must sort after the updates that it replaces
		i.steps = 0
		if b.Corrects == "" { // a new operator gets its rows before all records
			i.Stamp.Time = plan.NoTime
			i.Stamp.Rank = 0
		}
		rows++
		last = append(last[:0], key...)
		return false
	}
	if b.Previous != nil {
		err = table.EmitDifferences(Previous{i.Ctx.Store(b.Previous.Name), b.PreviousWindows}, from, stop)
	} else {
		err = table.EmitRows(from, stop)
	}
	return rows, next, err
}

// shortestAfter returns the shortest beginning of a key that comes after an earlier key.
func shortestAfter(earlier, key []byte) []byte {
	n := 0
	for n < len(earlier) && earlier[n] == key[n] {
		n++
	}
	return append([]byte(nil), key[:n+1]...)
}

// route is what a node does with the rows of a backfill.
type route uint8

const (
	getsNoRows route = iota
	passesRows       // it was there before, and leads to a new operator
	takesRows
)

// PassesRows reports whether the current record is a row for a new operator behind a node. It must not change the state of that node.
func (c *current) PassesRows(n *graph.Node) bool {
	return c.backfill != nil && c.backfill[n.ID] == passesRows
}

// PartialUntil returns the last start of the windows of a node that lack records, because a deploy has added it later. It reports false if
// there are none.
func (i *Instance) PartialUntil(n *graph.Node) (int64, bool) {
	if d := i.Time.deployment; d != nil {
		if began, found := d.Began[n.Store.Name]; found {
			return n.Windows.PartialUntil(began), true
		}
	}
	return 0, false
}
