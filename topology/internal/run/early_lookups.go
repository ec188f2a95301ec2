package run

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// EarlyLookups notices that a join has processed old records before its table's first row.
//
// Suppose that customers are imported today and joined with last month's orders. Input is processed in time order, so
// every order looks up an empty table. That alone proves nothing, because the table may really have no rows. The
// warning therefore comes when the first row arrives and turns out to be later than the orders.
//
// Only records from before the task's start count. In a live stream, it's normal for a table to get its first row some day.
type EarlyLookups struct {
	i       *Instance
	table   *graph.Node
	started int64
	// open is set while the table may still be empty. Failed lookups are counted only during that time.
	open bool
	// missed has an entry for each join that has found the table empty.
	missed []*plan.EarlyLookupsError
}

// EarlyLookups returns the EarlyLookups that a table shares with its joins.
func (i *Instance) EarlyLookups(table *graph.Node) *EarlyLookups {
	if i.earlyLookups[table.ID] == nil {
		i.earlyLookups[table.ID] = &EarlyLookups{i: i, table: table, started: i.Ctx.WallTime()}
	}
	return i.earlyLookups[table.ID]
}

// Watch starts counting the lookups that find the table empty. The table's operator must then call RowArrived for
// each row.
func (e *EarlyLookups) Watch() { e.open = true }

// RowArrived warns about the lookups that came before the table's first row.
func (e *EarlyLookups) RowArrived(timestamp int64, versioned bool) {
	e.open = false
	for _, missed := range e.missed {
		if missed.Earliest < timestamp {
			missed.FirstRow = timestamp
			missed.Versioned = versioned
			e.i.Ctx.Warn(missed.Join, missed)
		}
	}
	e.missed = nil
}

func (e *EarlyLookups) countMiss(join string, timestamp int64) error {
	if !e.open || timestamp > e.started {
		return nil
	}
	for _, missed := range e.missed {
		if missed.Join == join {
			missed.Records++
			missed.Earliest = min(missed.Earliest, timestamp)
			return nil
		}
	}
	// No row has arrived since the task started, but the store may hold earlier ones. Check that it is really empty.
	isEmpty, err := IsEmpty(e.i.Ctx.Store(e.table.Store.Name), nil, nil)
	e.open = isEmpty
	if e.open && err == nil {
		e.missed = append(e.missed, &plan.EarlyLookupsError{Join: join, Table: e.table.Name, Records: 1, Earliest: timestamp})
	}
	return Broken(e.i, join, err)
}

// MissCounter returns the function that a join calls with the time of each record that has found no row.
func (i *Instance) MissCounter(join *graph.Node) func(timestamp int64) error {
	streamSources := append(i.Paths.Sources.Before(i.Graph.Nodes[join.Inputs[0]]), join.Inputs[0])
	feedsStream := func(source int) bool { return slices.Contains(streamSources, source) }
	var tables []*EarlyLookups
	for _, table := range i.Graph.StoredTables(join) {
		if !slices.ContainsFunc(i.Paths.Sources.Before(table), feedsStream) { // early misses are normal if the stream itself fills the table
			tables = append(tables, i.EarlyLookups(table))
		}
	}
	return func(timestamp int64) error {
		for _, table := range tables {
			if err := table.countMiss(join.Name, timestamp); err != nil {
				return err
			}
		}
		return nil
	}
}
