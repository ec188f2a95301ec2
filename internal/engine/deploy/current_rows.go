package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/prop"
)

// usesCurrentRows reports whether a rebuild must load a source's topic before all other input. replayed lists the
// operators that the rebuild runs.
//
// Suppose that a customer placed an order in May and moved in June. Compaction keeps only the row from June, so in time
// order the order would find no customer at all. A rebuild with FromRetained therefore joins against the current rows.
// That applies to a compacted topic that feeds nothing but plain tables, if a stream looks up one of those tables.
func (c *comparison) usesCurrentRows(source *ManifestOperator, replayed []*ManifestOperator) bool {
	if !c.history.Losses[source.Topic].Compacted {
		return false
	}
	fed := c.new.behind(source.Name)
	isFed := func(name string) bool { return slices.Contains(fed, find(c.new.Operators, name)) }
	isLookedUp := false
	for _, o := range replayed {
		if !isFed(o.Name) {
			isLookedUp = isLookedUp || slices.ContainsFunc(o.Inputs, isFed)
		} else if o.Role == prop.Sink || (o.Past != prop.NoPast && !c.new.isPlainTable(o)) {
			return false
		}
	}
	return isLookedUp
}

// isPlainTable reports whether an operator holds the latest row for each key, or is derived from such rows, without
// regard to event time.
func (m *Manifest) isPlainTable(o *ManifestOperator) bool {
	if s := find(m.Stores, o.Store); s == nil || s.isVersioned() {
		return false
	}
	return o.Time == prop.Timeless && (o.Past == prop.LatestRow || m.canBeFilled(o))
}
