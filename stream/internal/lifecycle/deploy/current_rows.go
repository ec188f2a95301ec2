package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Suppose that a customer placed an order in May and moved in June. Compaction keeps only the row from June, so in time
// order the order would find no customer at all. A rebuild with FromRetained therefore loads the compacted topic before
// all other input, and joins against the current rows. If loading it first would change the rows, there is no rebuild.

// needsCurrentRows reports whether a source's topic is compacted, and feeds a table that another input's records look up.
// replayed lists the operators that the rebuild runs.
func (c *comparison) needsCurrentRows(source *manifest.Operator, replayed []*manifest.Operator) bool {
	if source.Role != prop.Source || !c.history.Losses[source.Topic].Compacted || c.isNewSnapshot(source.Topic) {
		return false
	}
	return isLookedUp(c.new, source, replayed)
}

// isLookedUp reports whether a source feeds a table that one of the replayed operators looks up for another input's records.
func isLookedUp(m *manifest.Manifest, source *manifest.Operator, replayed []*manifest.Operator) bool {
	fed := m.Behind(source.Name) // a lookup doesn't receive the table's records, so it isn't included
	isFed := func(name string) bool { return slices.Contains(fed, m.Operator(name)) }
	looksUp := func(o *manifest.Operator) bool { return !isFed(o.Name) && slices.ContainsFunc(o.Inputs, isFed) }
	return slices.ContainsFunc(replayed, looksUp)
}

// checkCurrentRows checks that each topic whose current rows are needed can be loaded first. All of a deploy's stores
// share one rebuild, so it also considers the stores and outputs that are already part of it.
func (c *comparison) checkCurrentRows(operators []string) obstacle {
	operators = slices.Concat(operators, c.replayedEnds())
	if _, found := c.keptLookups(operators); found.why != "" {
		return found
	}
	replayed := c.new.Walk(operators, c.new.Dependencies)
	for _, source := range replayed {
		if !c.needsCurrentRows(source, replayed) {
			continue
		}
		for _, o := range c.new.Behind(source.Name) {
			if slices.Contains(replayed, o) && needsTimeOrder(c.new, o, source) {
				return because("topic %s is compacted, and its current rows can't stand in for the past ones in %q", source.Topic, o.Name)
			}
		}
	}
	return obstacle{}
}

// replayedEnds returns the operators whose stores and outputs the rebuild computes from the input, by the decisions so far.
func (c *comparison) replayedEnds() []string {
	return manifest.NamesOf(slices.Concat(c.storesWith(Replay, CatchUp), c.republished, c.collectedSinks()))
}

// needsTimeOrder reports whether an operator's results could change if an upstream source were loaded first.
func needsTimeOrder(m *manifest.Manifest, o, source *manifest.Operator) bool {
	switch {
	case o.Role == prop.Sink:
		return true
	case o.Past == prop.NoPast:
		return false
	case !isPlainTable(m, o):
		return true
	}
	// If several topics write the same table, their order decides which row is the latest.
	isOtherInput := func(from *manifest.Operator) bool { return from.Role == prop.Source && from != source }
	return o.Past == prop.LatestRow && slices.ContainsFunc(m.Walk(o.Inputs, m.Dependencies), isOtherInput)
}

// compactionCaveat explains how a compacted input affects an operator's rebuilt store.
func (c *comparison) compactionCaveat(o *manifest.Operator, topic string) string {
	switch {
	case checkNoGap(c.new, o, map[string]Loss{topic: {Compacted: true}}).why == "":
		return "if the app lags on the compacted topic " + topic + ", rows with an unread update can be missing until it catches up"
	case slices.Contains(c.rebuild.LoadFirst, topic):
		return "past records join the current rows of topic " + topic
	}
	return "topic " + topic + " is compacted, so each key counts as absent until its oldest retained record"
}

// isPlainTable reports whether an operator holds the latest row for each key, or is derived from such rows, without
// regard to event time.
func isPlainTable(m *manifest.Manifest, o *manifest.Operator) bool {
	if s := m.Store(o.Store); s == nil || s.IsVersioned() {
		return false
	}
	return o.Time == prop.Timeless && (o.Past == prop.LatestRow || m.CanBeFilled(o))
}
