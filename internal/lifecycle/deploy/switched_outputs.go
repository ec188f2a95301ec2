package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
)

// Suppose that an output has the customers, and a deploy joins them with their accounts on the way. The output then switches
// to another table with the same keys. One task has both tables' rows for a key, so it can correct the output in place: it
// looks up each of the former tables' keys in the new result, and then sends all rows.

// canSwitch reports whether an existing output gets other tables or joins, whose keys and tasks allow such a correction.
func (m *Manifest) canSwitch(sink *ManifestOperator, old *Manifest) bool {
	place := m.place(sink)
	if len(m.sinksOf(place)) != 1 || len(old.sinksOf(place)) != 1 || !lacks(old.tablesBefore(place), m.tablesIn(place)) {
		return false
	}
	earlier := old.sinksOf(place)[0]
	if m.previousTable(place, old) != nil || !m.writesPlainTables(sink) || !old.writesPlainTables(earlier) {
		return false
	}
	c := &comparison{old: old, new: m}
	sharesTask := false
	for _, former := range old.tablesWrittenTo(earlier) {
		for _, table := range m.tablesWrittenTo(sink) {
			if c.whyNotCorrectable(table, sink, find(old.Stores, former.Store)) != "" {
				return false
			}
			sharesTask = sharesTask || m.shareTasks(former.Store, table.Store) || old.shareTasks(former.Store, table.Store)
		}
	}
	return sharesTask
}

// writesPlainTables reports whether a sink receives only key-value tables, whose rows wait nowhere on their way.
func (m *Manifest) writesPlainTables(sink *ManifestOperator) bool {
	waits := func(o *ManifestOperator) bool { return o.Role == prop.Repartition || o.onlyHolds() }
	isSpecial := func(table *ManifestOperator) bool {
		s := find(m.Stores, table.Store)
		return s == nil || s.Kind != state.KeyValue.String() || table.CopyOf != ""
	}
	return !slices.ContainsFunc(m.pathTo(sink), waits) && !slices.ContainsFunc(m.tablesWrittenTo(sink), isSpecial)
}

// shareTasks reports whether the program has two stores in the same sub-topology.
func (m *Manifest) shareTasks(store, other string) bool {
	a := find(m.Stores, store)
	b := find(m.Stores, other)
	return a != nil && b != nil && slices.Equal(a.Sources, b.Sources)
}

// leadsToSwitchedOutput reports whether an existing output would lose or blank its rows while a new store is filled.
func (c *comparison) leadsToSwitchedOutput(o *ManifestOperator) bool {
	canSwitch := func(sink *ManifestOperator) bool { return c.new.canSwitch(sink, c.old) }
	return slices.ContainsFunc(c.new.beginTogether(o), func(table *ManifestOperator) bool {
		return slices.ContainsFunc(c.existingOutputs(table), canSwitch)
	})
}

// switches reports whether the deploy switches an output. For that, its tables must be complete at the cutover.
func (m *Manifest) switches(sink *ManifestOperator, old *Manifest) bool {
	return m.canSwitch(sink, old) && len(m.addedBefore(sink, old)) == 0
}

// switchCorrections returns all corrections for an output that the deploy switches.
func (m *Manifest) switchCorrections(sink *ManifestOperator, old *Manifest) (list []Correction) {
	place := m.place(sink)
	tables := m.tablesWrittenTo(sink)
	for _, former := range old.tablesWrittenTo(old.sinksOf(place)[0]) {
		if !m.writesRowsTo(former.Store, place) || m.discardsRows(former.Store) {
			previous := m.nameAfterDeploy(find(old.Stores, former.Store))
			list = append(list, Correction{Store: tables[0].Store, Output: place, Previous: previous, FormerKeys: true})
		}
	}
	for _, table := range tables {
		list = append(list, Correction{Store: table.Store, Output: place})
	}
	return list
}

// writesRowsTo reports whether the program has a store that can correct an output.
func (m *Manifest) writesRowsTo(store, place string) bool {
	s := find(m.Stores, store)
	if s == nil {
		return false
	}
	sinks := m.correctedFrom(find(m.Operators, s.Operator))
	return slices.ContainsFunc(sinks, func(sink *ManifestOperator) bool { return m.place(sink) == place })
}
