package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
)

// Suppose that a customer placed an order in May and moved in June. Compaction keeps only the row from June, so in time
// order the order would find no customer at all. A rebuild with FromRetained therefore loads the compacted topic before
// all other input, and joins against the current rows. If loading it first would change the rows, there is no rebuild.

// needsCurrentRows reports whether a source's topic is compacted, and feeds a table that another input's records look up.
// replayed lists the operators that the rebuild runs.
func (c *comparison) needsCurrentRows(source *ManifestOperator, replayed []*ManifestOperator) bool {
	if source.Role != prop.Source || !c.history.Losses[source.Topic].Compacted || c.isNewSnapshot(source.Topic) {
		return false
	}
	return c.new.isLookedUp(source, replayed)
}

// isLookedUp reports whether a source feeds a table that one of the replayed operators looks up for another input's records.
func (d *Description) isLookedUp(source *ManifestOperator, replayed []*ManifestOperator) bool {
	fed := d.behind(source.Name) // a lookup doesn't receive the table's records, so it isn't included
	isFed := func(name string) bool { return slices.Contains(fed, find(d.Operators, name)) }
	looksUp := func(o *ManifestOperator) bool { return !isFed(o.Name) && slices.ContainsFunc(o.Inputs, isFed) }
	return slices.ContainsFunc(replayed, looksUp)
}

// checkCurrentRows checks that each topic whose current rows are needed can be loaded first. All of a deploy's stores
// share one rebuild, so it also considers the stores and outputs that are already part of it.
func (c *comparison) checkCurrentRows(operators []string) obstacle {
	operators = slices.Concat(operators, c.replayedEnds())
	if _, found := c.keptLookups(operators); found.why != "" {
		return found
	}
	replayed := c.new.walk(operators, c.new.dependencies)
	for _, source := range replayed {
		if !c.needsCurrentRows(source, replayed) {
			continue
		}
		for _, o := range c.new.behind(source.Name) {
			if slices.Contains(replayed, o) && c.new.needsTimeOrder(o, source) {
				return because("topic %s is compacted, and its current rows can't stand in for the past ones in %q", source.Topic, o.Name)
			}
		}
	}
	return obstacle{}
}

// replayedEnds returns the operators whose stores and outputs the rebuild computes from the input, by the decisions so far.
func (c *comparison) replayedEnds() []string {
	return namesOf(slices.Concat(c.storesWith(Replay, CatchUp), c.republished, c.collectedSinks()))
}

// needsTimeOrder reports whether an operator's results could change if an upstream source were loaded first.
func (d *Description) needsTimeOrder(o, source *ManifestOperator) bool {
	switch {
	case o.Role == prop.Sink:
		return true
	case o.Past == prop.NoPast:
		return false
	case !d.isPlainTable(o):
		return true
	}
	// If several topics write the same table, their order decides which row is the latest.
	isOtherInput := func(from *ManifestOperator) bool { return from.Role == prop.Source && from != source }
	return o.Past == prop.LatestRow && slices.ContainsFunc(d.walk(o.Inputs, d.dependencies), isOtherInput)
}

// compactionCaveat explains how a compacted input affects an operator's rebuilt store.
func (c *comparison) compactionCaveat(o *ManifestOperator, topic string) string {
	switch {
	case c.new.checkNoGap(o, map[string]Loss{topic: {Compacted: true}}).why == "":
		return "if the app lags on the compacted topic " + topic + ", rows with an unread update can be missing until it catches up"
	case slices.Contains(c.rebuild.LoadFirst, topic):
		return "past records join the current rows of topic " + topic
	}
	return "topic " + topic + " is compacted, so each key counts as absent until its oldest retained record"
}

// isPlainTable reports whether an operator holds the latest row for each key, or is derived from such rows, without
// regard to event time.
func (d *Description) isPlainTable(o *ManifestOperator) bool {
	if s := find(d.Stores, o.Store); s == nil || s.isVersioned() {
		return false
	}
	return o.Time == prop.Timeless && (o.Past == prop.LatestRow || d.canBeFilled(o))
}
