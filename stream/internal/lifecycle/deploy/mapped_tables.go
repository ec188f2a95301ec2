package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// In totals.Stream().Map(f), each key's last update is its current row. So the table can correct a keyed output through those
// functions, even if its input is long gone.

// mappedTable returns the unwindowed table whose updates reach a sink through a stream's filters and mappings, or nil.
func (d *Description) mappedTable(sink *ManifestOperator) *ManifestOperator {
	path := d.sendersUntil(sink.Inputs, func(o *ManifestOperator) bool {
		mapsSingleResults := o.Role == prop.Step && o.State == prop.Stateless && len(o.Inputs) == 1 && o.Calls != prop.GlobalLookup
		return !mapsSingleResults
	})
	if len(path) == 0 || path[0].Emits == prop.Updates { // the sink writes the table itself
		return nil
	}
	table := path[len(path)-1]
	// If orders are re-keyed by customer, the latest update wins, which a scan can't reproduce. Totals don't overwrite each other.
	mayShareRows := table.Past != prop.AllPast && slices.ContainsFunc(path[:len(path)-1], (*ManifestOperator).ChangesKey)
	if table.hasRows() && table.Windows == nil && !table.Final() && !mayShareRows {
		return table
	}
	return nil
}

// passesTombstones reports whether a table can delete one of a sink's rows by its own key.
func (d *Description) passesTombstones(sink *ManifestOperator) bool {
	return !sink.Output.NoDeletes && !slices.ContainsFunc(d.pathTo(sink), (*ManifestOperator).ChangesKey)
}

// correctedFrom returns all sinks that can receive a [Correction] from a table.
func (d *Description) correctedFrom(table *ManifestOperator) []*ManifestOperator {
	mapped := slices.DeleteFunc(d.sinks(), func(sink *ManifestOperator) bool { return d.mappedTable(sink) != table })
	return slices.Concat(d.correctableOutputs(table), d.windowOutputs(table.Store), mapped)
}

// mappedCorrections returns the corrections that a sink needs from its [Description.mappedTable]. A new output is backfilled instead.
func (c *Change) mappedCorrections(table, sink *ManifestOperator) (list []Correction) {
	place := c.new.place(sink)
	isCorrectable := c.new.isKeyed(sink) && c.old.hasPlace(place) && len(c.new.sinksOf(place)) == 1 && !c.isAdded(table)
	if !isCorrectable || !c.hasOutdatedResults(sink) || c.choosesFor(sink, plan.FromNow) {
		return nil
	}
	was := c.predecessorIn(place, table.Store)
	if was != nil && c.isRebuilt(table.Store) && c.new.passesTombstones(sink) && c.whyNotCorrectable(table, sink, was) == "" {
		list = append(list, Correction{Store: table.Store, Output: place, Previous: c.nameAfterDeploy(was)})
	}
	return append(list, Correction{Store: table.Store, Output: place})
}
