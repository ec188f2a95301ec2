package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Suppose that a stream of orders goes straight to a sink that upserts, and gets a new column. No store has those rows, so the
// rebuild computes them again, and collects the last result for each row. This file decides when it does that, and
// collected_ledger.go hands the results to the app. See docs/contributing/decisions/keyed-outputs.md.
//
// An output loses nothing by keeping its rows. So an obstacle doesn't refuse the deploy, but appears in the output's decision.

// collection is the decision for an outdated output whose results no store has.
type collection struct {
	sink *manifest.Operator
	// obstacle is the zero value if the rebuild collects the results.
	obstacle obstacle
}

// isKeyed reports whether a deploy may send an output's results again, because they replace the earlier ones.
func isKeyed(m *manifest.Manifest, sink *manifest.Operator) bool {
	return (sink.Output.Keyed || writtenTopic(m, sink).Compacted) && !sink.Output.KeepsPast
}

// needsCollector reports whether a keyed output can only be corrected by computing its results again.
func needsCollector(m *manifest.Manifest, sink *manifest.Operator) bool {
	return isKeyed(m, sink) && sink.Output.WindowsOf == "" && len(tablesWrittenTo(m, sink)) == 0 && mappedTable(m, sink) == nil
}

// feedersOf returns the operators that write an output, and all that feed them.
func feedersOf(m *manifest.Manifest, place manifest.Place) []*manifest.Operator {
	return m.Walk(manifest.NamesOf(m.SinksOf(place)), m.Feeders)
}

// versionsBefore compares the versions upstream of an output. Only the new program has the added versions, and only the old
// program has the removed versions.
func (c *Change) versionsBefore(sink *manifest.Operator) (added, removed []manifest.Version) {
	place := c.new.PlaceOf(sink)
	was := c.withoutRestated(manifest.VersionsOf(feedersOf(c.old, place)))
	now := c.withoutRestated(manifest.VersionsOf(feedersOf(c.new, place)))
	return minus(now, was...), minus(was, now...)
}

// choosesFor reports whether this deploy introduces FromNow or FromRetained on an output's sink, or upstream of it.
func (c *Change) choosesFor(sink *manifest.Operator, past plan.Past) bool {
	added, _ := c.versionsBefore(sink)
	return !c.isRollback() && slices.ContainsFunc(feedersOf(c.new, c.new.PlaceOf(sink)), func(o *manifest.Operator) bool {
		isIntroduced := slices.Contains(added, o.OwnVersion()) || !c.existedBefore(sink)
		return o.VersionPast == past && isIntroduced && !c.isLeftover(o)
	})
}

// hasOutdatedResults reports whether an output lacks results, or has some that the new program would compute differently.
func (c *Change) hasOutdatedResults(sink *manifest.Operator) bool {
	place := c.new.PlaceOf(sink)
	isReplaced := func(o *manifest.Operator) bool { return c.isReplaced(o.Store) && !c.leavesSnapshot(o.Store) }
	added, removed := c.versionsBefore(sink)
	return len(added)+len(removed) > 0 || c.whyRefilled(sink) != "" || slices.ContainsFunc(feedersOf(c.new, place), isReplaced)
}

// wantsCollection reports whether the rebuild should collect an output's results. A rollback restores only the outputs that
// the undone deploy has overwritten, because nobody has consented to recomputing any other output.
func (c *comparison) wantsCollection(sink *manifest.Operator) bool {
	switch {
	case !c.old.IsRecorded() || !needsCollector(c.new, sink) || !c.hasMissedInput(sink):
		return false
	case c.isRollback() && c.existedBefore(sink):
		return slices.Contains(c.old.Previous.Overwritten, c.new.PlaceOf(sink))
	case sink.WithHistory && !c.existedBefore(sink):
		return false
	}
	isNotKept := func(o *manifest.Operator) bool {
		return c.decisions[o.Store] != nil && c.decisions[o.Store].Action != Keep
	}
	isOutdated := c.hasOutdatedResults(sink) || slices.ContainsFunc(feedersOf(c.new, c.new.PlaceOf(sink)), isNotKept)
	return isOutdated && !c.choosesFor(sink, plan.FromNow)
}

// decideCollections sets c.collections. If an output looks up a new table, that table joins the rebuild too.
func (c *comparison) decideCollections() {
	for _, sink := range c.new.Sinks() {
		if !c.wantsCollection(sink) {
			continue
		}
		newStores := c.rebuiltWith(sink)[1:]
		found := c.obstacleToCollecting(sink, newStores)
		if found.why == "" {
			c.assign(Replay, newStores)
		}
		c.collections = append(c.collections, collection{sink, found})
	}
}

// collectedSinks returns the sinks whose results the rebuild collects.
func (c *comparison) collectedSinks() (sinks []*manifest.Operator) {
	for _, one := range c.collections {
		if one.obstacle.why == "" {
			sinks = append(sinks, one.sink)
		}
	}
	return sinks
}

// laterAdvice says how to make another deploy correct an output.
func laterAdvice(sink *manifest.Operator) string {
	return fmt.Sprintf("give the output topology.Version(%d)", sink.OwnVersion().Number+1)
}

// obstacleToCollecting returns the first reason why a rebuild can't compute an output's results. stores lists the stores
// that would have to join the rebuild for this output.
func (c *comparison) obstacleToCollecting(sink *manifest.Operator, stores []*manifest.Operator) obstacle {
	isInUse := func(o *manifest.Operator) bool {
		isUncorrectable := func(other *manifest.Operator) bool { return whyCannotResend(c.new, o, other) != "" }
		canFollow := c.whyJoinDiffers(o) != "" && !slices.ContainsFunc(correctableOutputs(c.new, o), isUncorrectable)
		return c.existedBefore(o) && c.decisions[o.Store].Action != Replay && !canFollow
	}
	afterward := laterAdvice(sink)
	if c.history != nil && c.checkResultsComplete(sink).why != "" {
		afterward += ".FromRetained()"
	}
	switch {
	case c.keepsJoinedRows(sink):
		return because("its earlier rows stay as they are when a stream join changes").unless("to recompute them, afterward " + afterward)
	case c.history != nil && c.history.AtLeastOnce:
		return because("a rebuild needs transactions").unless("remove Config.Guarantee, and " + laterAdvice(sink))
	case len(c.new.SinksOf(c.new.PlaceOf(sink))) > 1:
		return because("several operators write it").unless("Merge their streams, and " + laterAdvice(sink))
	case slices.ContainsFunc(stores, isInUse), c.needsPastOfRefillTable(sink):
		return because("that would interfere with this deploy's other changes").unless("afterward, " + afterward)
	}
	var found []obstacle
	for _, o := range c.new.Upstream(sink) {
		if c.isRecomputed(o) && !slices.Contains(stores, o) {
			stores = append(stores, o)
		}
	}
	if general := c.obstacleFor(append(stores, sink)); general.loser != sink { // checkResultsComplete has the rules for the output's loss
		found = append(found, general)
	}
	for _, o := range feedersOf(c.new, c.new.PlaceOf(sink)) {
		found = append(found, c.checkStoreBefore(sink, o))
	}
	if first := cmp.Or(found...); first.why != "" {
		return first
	}
	return c.checkResultsComplete(sink)
}

// keepsJoinedRows reports whether an output has rows from a changed stream join, and nothing asks for them to be recomputed.
// Under today's window, an order that was paid could become unpaid, and would then disagree with the totals and the other outputs.
func (c *comparison) keepsJoinedRows(sink *manifest.Operator) bool {
	feeders := feedersOf(c.new, c.new.PlaceOf(sink))
	added, _ := c.versionsBefore(sink)
	isOutdated := func(o *manifest.Operator) bool { return c.decisions[o.Store] != nil && c.whyOutdated(o) != "" }
	isAskedFor := len(added) > 0 || c.isRollback() || slices.ContainsFunc(feeders, isOutdated)
	return !isAskedFor && c.hasRows(sink) && slices.ContainsFunc(feeders, c.isChangedJoin)
}

// checkStoreBefore checks that an existing store gives the same results in the rebuild as it will in the app, under the same
// keys as before. A kept total may include records that today's functions would count differently.
func (c *comparison) checkStoreBefore(sink, o *manifest.Operator) obstacle {
	was := c.old.Store(o.Store)
	if was == nil {
		return obstacle{}
	}
	if o.Past == prop.InWindows && c.hasRows(sink) && hasOtherKeys(was, c.new.Store(o.Store)) {
		return because("the key type or the window of store %q has changed", o.Store).unless("write to a new topic or table")
	}
	if !c.isRecomputed(o) && (o.Past == prop.AllPast || c.whyOutdated(o) != "") {
		return because("it needs the past results of store %q", o.Store).unless(fmt.Sprintf("raise the topology.Version of %q", o.Name))
	}
	return obstacle{}
}

// mayOverwrite reports whether results from incomplete input may replace an output's rows.
func (c *Change) mayOverwrite(sink *manifest.Operator) bool {
	return c.choosesFor(sink, plan.FromRetained) || (c.isRollback() && c.existedBefore(sink))
}

// checkResultsComplete checks that lost input can't make a collected result wrong. A missing result is harmless, because the
// output then keeps its existing row.
func (c *comparison) checkResultsComplete(sink *manifest.Operator) obstacle {
	if c.mayOverwrite(sink) {
		return obstacle{}
	}
	loss := c.withCurrentRows(sink).checkComplete(sink)
	if c.hasRows(sink) {
		loss = cmp.Or(c.checkFeedFields(sink), c.checkComplete(sink), c.checkKeptResults(sink), c.checkLatestRetained(sink))
	}
	loss = cmp.Or(loss, c.checkFormerFields(sink))
	if loss.why == "" {
		return loss
	}
	return loss.unless("to use the retained records and the current table rows, " + laterAdvice(sink) + ".FromRetained()")
}

// checkLatestRetained checks that a row with retained records still has the record that decides its value. That holds if each
// row is simply its partition's last record. It also holds downstream of windows, because the incomplete ones are skipped.
//
// But if orders are retained for longer than the payments that are merged with them, a paid order would become unpaid again.
// Partitions expire unevenly too, and a Distinct would take an expired record's duplicate for the original.
func (c *comparison) checkLatestRetained(sink *manifest.Operator) obstacle {
	inputs := c.new.InputsFeeding(sink)
	unwindowed := c.new.WalkUntil(c.new.Feeders(sink), c.new.Feeders, func(o *manifest.Operator) bool { return o.Past == prop.InWindows })
	has := func(is func(*manifest.Operator) bool) bool { return slices.ContainsFunc(unwindowed, is) }
	readsInput := func(o *manifest.Operator) bool { return slices.Contains(inputs, c.new.TopicOf(*o)) }
	repartitions := has(func(o *manifest.Operator) bool { return c.new.TopicOf(*o) != "" && !readsInput(o) })
	dropsDuplicates := has(func(o *manifest.Operator) bool { return o.Past == prop.OwnResults })
	mixesKeys := slices.ContainsFunc(feedersOf(c.new, c.new.PlaceOf(sink)), (*manifest.Operator).ChangesKey)
	mixesPartitions := len(inputs) > 1 || (mixesKeys && repartitions)
	needsAllRecords := has(readsInput) && (mixesPartitions || dropsDuplicates)
	for _, topic := range inputs {
		loss := c.history.Losses[topic]
		isCompactedByOtherKeys := mixesKeys && loss.Compacted
		if isCompactedByOtherKeys || (needsAllRecords && loss != Loss{}) {
			return because("topic %s may have lost the record that decides a row", topic)
		}
	}
	return obstacle{}
}

// filtersBefore returns the filters whose records reach an output through nothing but stateless steps, repartitions and Distincts.
func filtersBefore(m *manifest.Manifest, place manifest.Place) (filters []*manifest.Operator) {
	endsPath := func(o *manifest.Operator) bool {
		isStatelessStep := o.Role == prop.Step && o.State == prop.Stateless
		return !isStatelessStep && o.Role != prop.Repartition && o.Past != prop.OwnResults
	}
	for _, sink := range m.SinksOf(place) {
		filters = append(filters, m.SendersUntil(sink.Senders(), endsPath)...)
	}
	return slices.DeleteFunc(filters, func(o *manifest.Operator) bool { return o.Emits != prop.Subset || endsPath(o) })
}

// fixedFilters returns the filters with a new Version, for [plan.Collector.Filters]. If the rows that these filters reject
// must not be deleted, fixedFilters returns an obstacle instead.
//
// Deleting a row is certain to be right only if there was no filter before, and the input is complete. Otherwise, it needs consent.
// If the previous filter has rejected the record too, the row may stem from another program. And if records are gone, the
// filter may accept one of them.
func (c *comparison) fixedFilters(sink *manifest.Operator) (names []string, _ obstacle) {
	if !c.existedBefore(sink) || !c.hasRows(sink) {
		return nil, obstacle{}
	}
	before := filtersBefore(c.old, c.new.PlaceOf(sink))
	after := filtersBefore(c.new, c.new.PlaceOf(sink))
	added := minus(manifest.VersionsOf(after), manifest.VersionsOf(before)...)
	for i, filter := range after {
		isFixed := slices.Contains(added, filter.OwnVersion())
		if len(before) == len(after) { // match them by position, since default names change with other edits
			isFixed = filter.Version != before[i].Version && !slices.Equal(manifest.VersionsOf(before), manifest.VersionsOf(after))
		}
		if isFixed {
			names = append(names, filter.Name)
		}
	}
	hasLostRecords := func(topic string) bool { return c.history != nil && c.history.Losses[topic] != Loss{} }
	needsConsent := len(before) > 0 || slices.ContainsFunc(c.new.InputsFeeding(sink), hasLostRecords)
	switch {
	case len(names) == 0:
		return nil, obstacle{}
	case sink.Output.NoDeletes:
		return nil, because("its target can't delete rows").unless("delete them by hand")
	case needsConsent && !c.choosesFor(sink, plan.FromRetained):
		return nil, because("they may stem from another writer, or from records that are gone").unless("to delete them, raise the filter's Version with FromRetained")
	}
	return names, obstacle{}
}

// explained returns a clause that begins with "because", and includes the remedy.
func (o obstacle) explained() string {
	if o.remedy == nil || o.remedy.If != "" {
		return "because " + o.why
	}
	return fmt.Sprintf("because %s (%s)", o.why, o.remedy.Steps())
}

// effectOfCollection says what an output will receive from its collector, or why its results can't be collected.
func (c *comparison) effectOfCollection(one collection, action Action) (Action, string) {
	if one.obstacle.why != "" {
		return Continue, "receives only future results, " + one.obstacle.explained()
	}
	text := "receives the results of the retained input"
	for _, topic := range c.new.InputsOf(one.sink) {
		if slices.Contains(c.rebuild.LoadFirst, topic) {
			text += ", joined with the current rows of topic " + topic
		}
	}
	for _, store := range c.storesLoadedFor(one.sink) {
		text += fmt.Sprintf(", joined with the current rows of store %q", store)
	}
	filters, kept := c.fixedFilters(one.sink)
	added, removed := c.versionsBefore(one.sink)
	switch {
	case len(filters) > 0:
		text += "; rows are deleted if " + listOf("filter", filters) + " now rejects all of their records" +
			" (a rollback can restore a row only while its input is retained)"
	case kept.why != "":
		text += "; the rows of rejected records remain, " + kept.explained()
	case c.hasRows(one.sink) && len(added)+len(removed) > 0:
		text += "; " + staleRowsText
	}
	return action, text
}
