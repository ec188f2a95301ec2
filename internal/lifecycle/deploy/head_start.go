package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// HeadStart records that the last rebuild read further in the input than the app has; package cut explains why. The
// rebuilt stores already include the extra records, so the app passes them only to its other operators.
type HeadStart struct {
	// Stores are the rebuilt stores. They stay listed after the app has passed the offsets, because some of the records
	// may still be in repartition topics.
	Stores []string `json:"stores,omitempty"`
	// Offsets has the rebuild's final offsets, by input topic and partition.
	Offsets map[string][]int64 `json:"offsets,omitempty"`
}

// Outcome is what the app has to know about a complete rebuild.
type Outcome struct {
	HeadStart HeadStart
	// Reached has the greatest partition time in each of the head start's topics.
	Reached map[string]int64
	// LatestTurns says how far the rebuild's tasks have advanced in their ordered sources, by the app's topic names.
	LatestTurns plan.Turns
}

// Adopt records the outcome of the deploy's rebuild. Call it after [Manifest.Succeed], with the same old and commits.
func (m *Manifest) Adopt(rebuilt Outcome, old *Manifest, commits Commits) {
	m.HeadStart = HeadStart{}
	if ahead := rebuilt.HeadStart.aheadOf(commits); len(ahead) > 0 {
		m.HeadStart = HeadStart{Stores: rebuilt.HeadStart.Stores, Offsets: ahead}
		m.startAfterHeadStart(rebuilt.Reached, old)
	}
	m.adoptTurns(rebuilt.LatestTurns, commits)
}

// startAfterHeadStart postpones the [Start] of each new store and output downstream of a rebuilt store. They never
// see the results of the records in the [HeadStart], because the rebuilt store skips those records.
func (m *Manifest) startAfterHeadStart(reached map[string]int64, old *Manifest) {
	for i := range m.Operators {
		o := &m.Operators[i]
		start := find(m.Starts, m.place(o))
		if start == nil || !m.isAdded(o, old) || !m.dependsOnRebuilt(o.Name) {
			continue
		}
		for _, topic := range m.inputsFeeding(o) {
			if m.HeadStart.Offsets[topic] != nil {
				start.Time = max(start.Time, m.missedUntil(o, old, reached[topic]))
			}
		}
	}
}

// aheadOf returns the offsets of the topics in which the app hasn't caught up yet.
func (h HeadStart) aheadOf(commits Commits) map[string][]int64 {
	ahead := map[string][]int64{}
	for topic, offsets := range h.Offsets {
		for partition, offset := range offsets {
			var committed int64
			if partition < len(commits[topic]) {
				committed = commits[topic][partition].Offset
			}
			if committed < offset {
				ahead[topic] = offsets
			}
		}
	}
	return ahead
}

// remainingHeadStart returns the offsets from an earlier manifest's head start that the app has yet to reach.
func (m *Manifest) remainingHeadStart(old *Manifest, commits Commits) map[string][]int64 {
	ahead := old.HeadStart.aheadOf(commits)
	for topic := range ahead {
		if m.isRecreated(topic, "source", old) {
			delete(ahead, topic)
		}
	}
	return ahead
}

// continueHeadStart takes over an earlier manifest's head start, unless the deploy has replaced or removed its stores.
func (m *Manifest) continueHeadStart(old *Manifest, commits Commits) {
	isKept := func(store string) bool { return find(m.Stores, store) != nil && !m.isReplaced(store) }
	if slices.ContainsFunc(old.HeadStart.Stores, isKept) {
		m.HeadStart = HeadStart{Stores: old.HeadStart.Stores, Offsets: m.remainingHeadStart(old, commits)}
	}
}

// isAhead reports whether a store of an earlier manifest includes records that the app hasn't read yet.
func (m *Manifest) isAhead(store string, old *Manifest, commits Commits) bool {
	return slices.Contains(old.HeadStart.Stores, store) && len(m.remainingHeadStart(old, commits)) > 0
}

// interruptsHeadStart reports whether the deploy changes any store or output while this store is still ahead of the app.
// The store is then rebuilt again, because an app has only one head start, and the new program may not allow it.
func (c *comparison) interruptsHeadStart(store string) bool {
	if c.history == nil || !c.new.isAhead(store, c.old, c.history.Commits) {
		return false
	}
	isOutdated := func(o *ManifestOperator) bool { return c.whyOutdated(o) != "" }
	return slices.ContainsFunc(c.new.storeOperators(), isOutdated) || !slices.Equal(c.old.wiring(c.new), c.new.wiring(c.old))
}

// headStartForTasks returns the head start in the form that tasks need.
func (m *Manifest) headStartForTasks() plan.HeadStart {
	h := plan.HeadStart{Stores: m.HeadStart.Stores}
	for _, t := range m.Topics {
		if offsets := m.HeadStart.Offsets[t.Topic]; offsets != nil && t.Role == "source" {
			h.Inputs = append(h.Inputs, plan.HeadStartInput{Topic: t.Topic, TopicID: t.ID, Offsets: offsets})
		}
	}
	return h
}

// allowsHeadStart reports whether a rebuild may process records before the app does. Two conditions must hold:
//
//   - The app can tell which records the rebuilt stores already include.
//   - Nothing downstream needs the results of those records, which the rebuilt stores won't emit.
func (c *comparison) allowsHeadStart(r *Rebuild) bool {
	if len(r.Outputs) > 0 || slices.ContainsFunc(r.Inputs, c.isReadOutOfOffsetOrder) {
		return false
	}
	if len(r.LoadToEnd) > 0 { // the extra records would join against rows from their future
		return false
	}
	for i := range c.new.Operators {
		o := &c.new.Operators[i]
		if c.new.isRebuilt(o.Store) && c.new.isFedByKeptStore(o) {
			return false
		}
		if slices.Contains(r.Operators, o.Name) && !c.pinHolds(o, r) {
			return false
		}
		if c.new.dependsOnRebuilt(o.Name) && c.needsEveryResult(o) {
			return false
		}
	}
	return true
}

// isReadOutOfOffsetOrder reports whether the app sorts a topic or shares its partitions after a rescale. The
// committed offsets alone then don't identify the processed records.
func (c *comparison) isReadOutOfOffsetOrder(topic string) bool {
	isSortedOrSplit := func(commit checkpoint.Commit) bool {
		return commit.Checkpoint.Input.Unsorted != nil || commit.Checkpoint.Input.Split.From > 0
	}
	input := c.new.topic(ManifestTopic{Topic: topic, Role: "source"})
	return input.DisorderMS > 0 || slices.ContainsFunc(c.history.Commits[topic], isSortedOrSplit)
}

// isFedByKeptStore reports whether an operator receives the results of a store that isn't rebuilt. Such a result can
// combine records from the head start with later ones, so the app could neither skip it nor apply it.
//
// A store that only decides whether the current record passes, as in Distinct, doesn't count. The record keeps its
// stamp, so the app still knows whether it belongs to the head start.
func (m *Manifest) isFedByKeptStore(o *ManifestOperator) bool {
	return slices.ContainsFunc(m.walk([]string{o.Name}, m.feeders), func(from *ManifestOperator) bool {
		onlyFilters := from.Past == prop.OwnResults && from.Emits == prop.Records && from.Holds == prop.HoldsNothing
		return from.Store != "" && !m.isRebuilt(from.Store) && !onlyFilters
	})
}

// pinHolds reports whether a rebuilt operator can accept extra records while closing only the windows that the
// serving program has closed. That works only for fixed windows, and only if nothing else in the rebuild waits for
// them to close.
func (c *comparison) pinHolds(o *ManifestOperator, r *Rebuild) bool {
	if c.old.Pins(c.new, o.Store) == nil {
		return true
	}
	if slices.Contains([]string{plan.SlidingWindows, plan.SessionWindows, plan.JoinWindows}, o.Windows.Kind) {
		return false
	}
	isInRebuild := func(reader *ManifestOperator) bool { return slices.Contains(r.Operators, reader.Name) }
	return !o.Final() || !slices.ContainsFunc(c.new.receivers(o.Name), isInRebuild)
}

func (m *Manifest) dependsOnRebuilt(operator string) bool {
	return slices.ContainsFunc(m.walk([]string{operator}, m.dependencies), func(o *ManifestOperator) bool { return m.isRebuilt(o.Store) })
}

// needsEveryResult reports whether an operator rules out a [HeadStart], because it would miss the results of the
// records that the rebuilt stores skip. A newly added operator usually doesn't: it simply starts where the rebuild
// ended.
func (c *comparison) needsEveryResult(o *ManifestOperator) bool {
	m := c.new
	switch {
	case o.Role == prop.Sink:
		return c.existedBefore(o) && c.missesResults(o)
	case o.HasDeadLetters: // a rebuild writes no dead letters, so they would be lost
		return true
	case m.isRebuilt(o.Store):
		return false
	case o.Calls != prop.NoCalls, c.exposesLookups(o):
		return true
	case o.Store != "":
		return slices.ContainsFunc(m.behind(o.Name), c.existedBefore)
	}
	return false
}

// existedBefore reports whether the previous program had an operator's store or output.
func (c *comparison) existedBefore(o *ManifestOperator) bool {
	place := c.new.place(o)
	return place != "" && c.old.hasPlace(place)
}

// exposesLookups reports whether an operator looks up a rebuilt table and sends its results somewhere other than
// rebuilt stores. That rules out a [HeadStart]: the table would be ahead of the app, so records would join against
// rows from their future.
//
// A processor's own stores count as lookups too. A processor skips the head start's records, so its results would be
// missing rather than wrong. That matters only to a store or output that already exists.
func (c *comparison) exposesLookups(o *ManifestOperator) bool {
	m := c.new
	lookups := o.Inputs[len(o.senders()):]
	if !slices.ContainsFunc(lookups, m.dependsOnRebuilt) {
		return false
	}
	isTable := func(name string) bool { return find(m.Operators, name).Role != prop.Store }
	readsTable := slices.ContainsFunc(lookups, isTable)
	isRebuilt := func(later *ManifestOperator) bool { return m.isRebuilt(later.Store) }
	return slices.ContainsFunc(m.reached(o.Name, isRebuilt), func(later *ManifestOperator) bool {
		if m.place(later) == "" || isRebuilt(later) {
			return false
		}
		return readsTable || c.existedBefore(later)
	})
}

// missesResults reports whether a [HeadStart] would leave a gap in an existing output. A table output is safe unless it
// needs every update, because it is corrected at the cutover. So are final window results, if the rebuild leaves those
// windows open for the app to emit.
func (c *comparison) missesResults(sink *ManifestOperator) bool {
	m := c.new
	if slices.ContainsFunc(m.pathTo(sink), func(o *ManifestOperator) bool { return o.Role == prop.LateOutput }) {
		return true
	}
	needsEveryUpdate := slices.ContainsFunc(sink.Inputs, func(name string) bool { return !find(m.Operators, name).SkipsUpdates })
	return slices.ContainsFunc(m.storeOperators(), func(store *ManifestOperator) bool {
		if !m.isRebuilt(store.Store) {
			return false
		}
		outputs := m.outputsOf(store)
		isPinned := c.old.Pins(m, store.Store) != nil
		if slices.Contains(outputs.tables, sink) {
			return needsEveryUpdate || (store.Windows != nil && !isPinned)
		}
		return slices.Contains(outputs.streams, sink) && !(store.Final() && isPinned)
	})
}
