package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
)

// Suppose that an output has the customers, and a deploy joins them with their accounts on the way. The output then switches
// to another table with the same keys. One task has both tables' rows for a key, so it can correct the output in place: it
// looks up each of the previous tables' keys in the new result, and then sends all rows.
//
// After a JoinForeign or a regrouping, the new table is in other tasks. The new table's task 3 then reads partition 3 of the
// previous table's changelog. Both have the same keys if both tables are partitioned by Kafka's hash.

// canSwitch reports whether an existing output gets other tables or joins, whose keys and tasks allow such a correction.
func (c *Change) canSwitch(sink *ManifestOperator) bool {
	place := c.new.place(sink)
	if len(c.new.sinksOf(place)) != 1 || len(c.old.sinksOf(place)) != 1 || !lacks(c.old.tablesBefore(place), c.new.tablesIn(place)) {
		return false
	}
	earlier := c.old.sinksOf(place)[0]
	if c.previousTable(place) != nil || !c.new.writesPlainTables(sink) || !c.old.writesPlainTables(earlier) {
		return false
	}
	for _, former := range c.old.tablesWrittenTo(earlier) {
		for _, table := range c.new.tablesWrittenTo(sink) {
			if c.whyNotCorrectable(table, sink, find(c.old.Stores, former.Store)) != "" {
				return false
			}
		}
	}
	isWindowed := func(o *ManifestOperator) bool { return o.Past == prop.InWindows } // such keys are partitioned without their window
	keepsInput := overlaps(c.new.inputsFeeding(sink), c.old.inputsFeeding(earlier))
	mayMove := keepsInput && !slices.ContainsFunc(slices.Concat(c.old.feedersOf(place), c.new.feedersOf(place)), isWindowed)
	return mayMove || c.staysInTasks(sink)
}

// staysInTasks reports whether either program has an output's previous and new tables in the same sub-topology.
func (c *Change) staysInTasks(sink *ManifestOperator) bool {
	for _, former := range c.old.tablesWrittenTo(c.old.sinksOf(c.new.place(sink))[0]) {
		for _, table := range c.new.tablesWrittenTo(sink) {
			if c.new.shareTasks(former.Store, table.Store) || c.old.shareTasks(former.Store, table.Store) {
				return true
			}
		}
	}
	return false
}

// switchedTasks adds a difference for each input whose partitioning matters because an output moves to other tasks.
func (c *comparison) switchedTasks() {
	for _, sink := range c.new.sinks() {
		if !c.switches(sink) || c.staysInTasks(sink) {
			continue
		}
		for _, m := range []*Manifest{c.old, c.new} {
			for _, input := range m.Topics {
				if input.Role == "source" && m.readsDirectly(m.sinksOf(c.new.place(sink))[0].Name, input.Topic) {
					c.found = append(c.found, Difference{
						Class: Safe, Operator: sink.Name, isRoutine: true, hashedInput: &input,
						What: "its rows move to other tasks, which expect Kafka's default partitioner in topic " + input.Topic,
					})
				}
			}
		}
	}
}

// NeedsKafkaHash returns an input whose keys must be partitioned by Kafka's hash, or nil. refusal applies if they aren't.
func (d Difference) NeedsKafkaHash() (input *ManifestTopic, refusal Difference) {
	return d.hashedInput, Refusal(d.Operator, d.What+", but some keys are in other partitions", newOutput(d.Operator, ""))
}

// writesPlainTables reports whether a sink receives only key-value tables, whose rows wait nowhere on their way.
func (d *Description) writesPlainTables(sink *ManifestOperator) bool {
	isSpecial := func(table *ManifestOperator) bool {
		s := find(d.Stores, table.Store)
		return s == nil || s.Kind != state.KeyValue.String() || table.CopyOf != ""
	}
	return !slices.ContainsFunc(d.pathTo(sink), (*ManifestOperator).makesWait) && !slices.ContainsFunc(d.tablesWrittenTo(sink), isSpecial)
}

// shareTasks reports whether the program has two stores in the same sub-topology.
func (d *Description) shareTasks(store, other string) bool {
	a := find(d.Stores, store)
	b := find(d.Stores, other)
	return a != nil && b != nil && slices.Equal(a.Sources, b.Sources)
}

// leadsToSwitchedOutput reports whether an existing output would lose or blank its rows while a new store is filled.
func (c *Change) leadsToSwitchedOutput(o *ManifestOperator) bool {
	return slices.ContainsFunc(c.new.beginTogether(o), func(table *ManifestOperator) bool {
		return slices.ContainsFunc(c.existingOutputs(table), c.canSwitch)
	})
}

// switches reports whether the deploy switches an output. For that, its tables must be complete at the cutover.
func (c *Change) switches(sink *ManifestOperator) bool {
	return c.canSwitch(sink) && len(c.addedBefore(sink)) == 0
}

// switchCorrections returns all corrections for an output that the deploy switches.
func (c *Change) switchCorrections(sink *ManifestOperator) (list []Correction) {
	place := c.new.place(sink)
	tables := c.new.tablesWrittenTo(sink)
	for _, former := range c.old.tablesWrittenTo(c.old.sinksOf(place)[0]) {
		if !c.new.writesRowsTo(former.Store, place) || c.discardsRows(former.Store) {
			previous := c.nameAfterDeploy(find(c.old.Stores, former.Store))
			list = append(list, Correction{Store: tables[0].Store, Output: place, Previous: previous, FormerKeys: true})
		}
	}
	for _, table := range tables {
		list = append(list, Correction{Store: table.Store, Output: place})
	}
	return list
}

// writesRowsTo reports whether the program has a store that can correct an output.
func (d *Description) writesRowsTo(store, place string) bool {
	s := find(d.Stores, store)
	return s != nil && slices.Contains(d.placesOf(d.correctedFrom(find(d.Operators, s.Operator))), place)
}
