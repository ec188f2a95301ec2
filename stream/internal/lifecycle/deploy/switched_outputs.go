package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Suppose that an output has the customers, and a deploy joins them with their accounts on the way. The output then switches
// to another table with the same keys. One task has both tables' rows for a key, so it can correct the output in place: it
// looks up each of the previous tables' keys in the new result, and then sends all rows.
//
// After a JoinForeign or a regrouping, the new table is in other tasks. The new table's task 3 then reads partition 3 of the
// previous table's changelog. Both have the same keys if both tables are partitioned by Kafka's hash.

// canSwitch reports whether an existing output gets other tables or joins, whose keys and tasks allow such a correction.
func (c *Change) canSwitch(sink *manifest.Operator) bool {
	place := c.new.PlaceOf(sink)
	if len(c.new.SinksOf(place)) != 1 || len(c.old.SinksOf(place)) != 1 || !lacks(c.old.TablesBefore(place), tablesIn(c.new, place)) {
		return false
	}
	earlier := c.old.SinksOf(place)[0]
	if c.previousTable(place) != nil || !writesPlainTables(c.new, sink) || !writesPlainTables(c.old, earlier) {
		return false
	}
	for _, former := range tablesWrittenTo(c.old, earlier) {
		for _, table := range tablesWrittenTo(c.new, sink) {
			if c.whyNotCorrectable(table, sink, c.old.Store(former.Store)) != "" {
				return false
			}
		}
	}
	isWindowed := func(o *manifest.Operator) bool { return o.Past == prop.InWindows } // such keys are partitioned without their window
	keepsInput := overlaps(c.new.InputsFeeding(sink), c.old.InputsFeeding(earlier))
	mayMove := keepsInput && !slices.ContainsFunc(slices.Concat(feedersOf(c.old, place), feedersOf(c.new, place)), isWindowed)
	return mayMove || c.staysInTasks(sink)
}

// staysInTasks reports whether either program has an output's previous and new tables in the same sub-topology.
func (c *Change) staysInTasks(sink *manifest.Operator) bool {
	for _, former := range tablesWrittenTo(c.old, c.old.SinksOf(c.new.PlaceOf(sink))[0]) {
		for _, table := range tablesWrittenTo(c.new, sink) {
			if shareTasks(c.new, former.Store, table.Store) || shareTasks(c.old, former.Store, table.Store) {
				return true
			}
		}
	}
	return false
}

// switchedTasks adds a difference for each input whose partitioning matters because an output moves to other tasks.
func (c *comparison) switchedTasks() {
	for _, sink := range c.new.Sinks() {
		if !c.switches(sink) || c.staysInTasks(sink) {
			continue
		}
		for _, m := range []*manifest.Manifest{c.old, c.new} {
			for _, input := range m.Topics {
				if input.Role == manifest.Source && readsDirectly(m, m.SinksOf(c.new.PlaceOf(sink))[0].Name, input.Topic) {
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
func (d Difference) NeedsKafkaHash() (input *manifest.Topic, refusal Difference) {
	return d.hashedInput, Refusal(d.Operator, d.What+", but some keys are in other partitions", newOutput(d.Operator, ""))
}

// writesPlainTables reports whether a sink receives only key-value tables, whose rows wait nowhere on their way.
func writesPlainTables(m *manifest.Manifest, sink *manifest.Operator) bool {
	isSpecial := func(table *manifest.Operator) bool {
		s := m.Store(table.Store)
		return s == nil || s.Kind != state.KeyValue.String() || table.CopyOf != ""
	}
	return !slices.ContainsFunc(pathTo(m, sink), makesWait) && !slices.ContainsFunc(tablesWrittenTo(m, sink), isSpecial)
}

// shareTasks reports whether the program has two stores in the same sub-topology.
func shareTasks(m *manifest.Manifest, store, other string) bool {
	a := m.Store(store)
	b := m.Store(other)
	return a != nil && b != nil && slices.Equal(a.Sources, b.Sources)
}

// leadsToSwitchedOutput reports whether an existing output would lose or blank its rows while a new store is filled.
func (c *Change) leadsToSwitchedOutput(o *manifest.Operator) bool {
	return slices.ContainsFunc(beginTogether(c.new, o), func(table *manifest.Operator) bool {
		return slices.ContainsFunc(c.existingOutputs(table), c.canSwitch)
	})
}

// switches reports whether the deploy switches an output. For that, its tables must be complete at the cutover.
func (c *Change) switches(sink *manifest.Operator) bool {
	return c.canSwitch(sink) && len(c.addedBefore(sink)) == 0
}

// switchCorrections returns all corrections for an output that the deploy switches.
func (c *Change) switchCorrections(sink *manifest.Operator) (list []manifest.Correction) {
	place := c.new.PlaceOf(sink)
	tables := tablesWrittenTo(c.new, sink)
	for _, former := range tablesWrittenTo(c.old, c.old.SinksOf(place)[0]) {
		if !writesRowsTo(c.new, former.Store, place) || c.discardsRows(former.Store) {
			previous := c.nameAfterDeploy(c.old.Store(former.Store))
			list = append(list, manifest.Correction{Store: tables[0].Store, Output: place, Previous: previous, FormerKeys: true})
		}
	}
	for _, table := range tables {
		list = append(list, manifest.Correction{Store: table.Store, Output: place})
	}
	return list
}

// writesRowsTo reports whether the program has a store that can correct an output.
func writesRowsTo(m *manifest.Manifest, store string, place manifest.Place) bool {
	s := m.Store(store)
	return s != nil && slices.Contains(m.PlacesOf(correctedFrom(m, m.Operator(s.Operator))), place)
}
