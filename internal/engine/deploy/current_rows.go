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
	isOtherInput := func(o *ManifestOperator) bool { return o.Role == prop.Source && o != source }
	isLookedUp := false
	for _, o := range replayed {
		switch {
		case !isFed(o.Name):
			isLookedUp = isLookedUp || slices.ContainsFunc(o.Inputs, isFed)
		case o.Role == prop.Sink, o.Past != prop.NoPast && !c.new.isPlainTable(o):
			return false
		case o.Past == prop.LatestRow && slices.ContainsFunc(c.new.walk(o.Inputs, c.new.dependencies), isOtherInput):
			return false // the topic is merged or joined with another one, so their order decides what the rows are
		}
	}
	return isLookedUp
}

// compactionCaveat explains how a compacted input affects an operator's rebuilt store.
func (c *comparison) compactionCaveat(o *ManifestOperator, topic string) string {
	gaps := c.new.Gaps(map[string]Loss{topic: {Compacted: true}})
	switch {
	case !slices.ContainsFunc(gaps, func(gap Gap) bool { return gap.Operator == o.Name }):
		return "if the app lags on the compacted topic " + topic + ", rows with an unread update can be missing until it catches up"
	case slices.Contains(c.loadFirst, topic):
		return "past records join the current rows of topic " + topic + ", and can miss a row whose latest update the app hasn't read"
	}
	return "topic " + topic + " is compacted, so each key counts as absent until its oldest retained record, even in lookups"
}

// isPlainTable reports whether an operator holds the latest row for each key, or is derived from such rows, without
// regard to event time.
func (m *Manifest) isPlainTable(o *ManifestOperator) bool {
	if s := find(m.Stores, o.Store); s == nil || s.isVersioned() {
		return false
	}
	return o.Time == prop.Timeless && (o.Past == prop.LatestRow || m.canBeFilled(o))
}
