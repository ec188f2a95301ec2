package model

import (
	"maps"
	"slices"
)

// Preload describes a deploy whose rebuild has read the beginning of some new sources on behalf of the app.
type Preload struct {
	// Read is the input that the rebuild has read, and Rest is all other input.
	Read, Rest []Event
	// Rebuilt lists the steps with a store or an output that the rebuild has filled, and Added lists the other such steps.
	Rebuilt, Added []int
}

// RunPreloaded is like [Run] for the steps that only new sources feed.
//
// Suppose that the rebuild reads a=1 and a=2 into a table, and the app then reads a=3. An added step downstream of the table
// receives the row a=2 from a backfill, and then the update a=3. backfilled says how many of each step's records stem from backfills.
func RunPreloaded(p Program, preload Preload) (emitted [][]Record, backfilled []int) {
	m := newMachine(p)
	m.skips = func(to *node) bool { return slices.Contains(preload.Added, to.id) }
	m.run(Turns(p, preload.Read))

	m.skips = func(to *node) bool { return slices.Contains(preload.Rebuilt, to.id) }
	for _, id := range preload.Rebuilt {
		table := m.nodes[id]
		if !slices.Contains([]Op{ToTable, ToVersionedTable, Aggregate, Regroup, JoinForeign}, table.Op) {
			continue
		}
		rows := table.tableRows()
		for _, key := range slices.Sorted(maps.Keys(rows)) {
			table.emit(rows[key])
		}
	}
	for _, n := range m.nodes {
		backfilled = append(backfilled, len(n.emitted))
	}

	m.skips = nil
	m.run(Turns(p, preload.Rest))
	for _, n := range m.nodes {
		emitted = append(emitted, n.emitted)
	}
	return emitted, backfilled
}
