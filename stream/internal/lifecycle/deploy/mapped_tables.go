package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// In totals.Stream().Map(f), each key's last update is its current row. So the table can correct a keyed output through those
// functions, even if its input is long gone.

// mappedTable returns the unwindowed table whose updates reach a sink through a stream's filters and mappings, or nil.
func mappedTable(m *manifest.Manifest, sink *manifest.Operator) *manifest.Operator {
	path := m.SendersUntil(sink.Inputs, func(o *manifest.Operator) bool {
		mapsSingleResults := o.Role == prop.Step && o.State == prop.Stateless && len(o.Inputs) == 1 && o.Calls != prop.GlobalLookup
		return !mapsSingleResults
	})
	if len(path) == 0 || path[0].Emits == prop.Updates { // the sink writes the table itself
		return nil
	}
	table := path[len(path)-1]
	// If orders are re-keyed by customer, the latest update wins, which a scan can't reproduce. Totals don't overwrite each other.
	mayShareRows := table.Past != prop.AllPast && slices.ContainsFunc(path[:len(path)-1], (*manifest.Operator).ChangesKey)
	if table.HasRows() && table.Windows == nil && !table.Final() && !mayShareRows {
		return table
	}
	return nil
}

// passesTombstones reports whether a table can delete one of a sink's rows by its own key.
func passesTombstones(m *manifest.Manifest, sink *manifest.Operator) bool {
	return !sink.Output.NoDeletes && !slices.ContainsFunc(pathTo(m, sink), (*manifest.Operator).ChangesKey)
}

// correctedFrom returns all sinks that can receive a [manifest.Correction] from a table.
func correctedFrom(m *manifest.Manifest, table *manifest.Operator) []*manifest.Operator {
	mapped := slices.DeleteFunc(m.Sinks(), func(sink *manifest.Operator) bool { return mappedTable(m, sink) != table })
	return slices.Concat(correctableOutputs(m, table), windowOutputs(m, table.Store), mapped)
}

// mappedCorrections returns the corrections that a sink needs from its [mappedTable]. A new output is backfilled instead.
func (c *Change) mappedCorrections(table, sink *manifest.Operator) (list []manifest.Correction) {
	place := c.new.PlaceOf(sink)
	isCorrectable := isKeyed(c.new, sink) && c.old.HasPlace(place) && len(c.new.SinksOf(place)) == 1 && !c.isAdded(table)
	if !isCorrectable || !c.hasOutdatedResults(sink) || c.choosesFor(sink, plan.FromNow) {
		return nil
	}
	was := c.predecessorIn(place, table.Store)
	if was != nil && c.isRebuilt(table.Store) && passesTombstones(c.new, sink) && c.whyNotCorrectable(table, sink, was) == "" {
		list = append(list, manifest.Correction{Store: table.Store, Output: place, Previous: c.nameAfterDeploy(was)})
	}
	return append(list, manifest.Correction{Store: table.Store, Output: place})
}
