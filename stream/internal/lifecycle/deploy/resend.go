package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
)

// A windowed store with a keyed output keeps its closed windows for as long as their input is retained. This file
// decides when they are sent to the output again. docs/contributing/decisions/keyed-outputs.md explains the design.

// windowsFor returns the aggregation that keeps its closed windows for a sink, or nil.
func (m *Manifest) windowsFor(sink *ManifestOperator) *ManifestOperator {
	if s := find(m.Stores, sink.Output.WindowsOf); s != nil {
		return find(m.Operators, s.Operator)
	}
	return nil
}

// windowOutputs returns the sinks for which a store keeps its closed windows.
func (m *Manifest) windowOutputs(store string) []*ManifestOperator {
	return slices.DeleteFunc(m.sinks(), func(sink *ManifestOperator) bool { return sink.Output.WindowsOf != store })
}

func (m *Manifest) keepsClosed(store string) bool { return len(m.windowOutputs(store)) > 0 }

// InputsOfClosedWindows lists, by input topic, the stores that keep closed windows until the topic loses their records.
func (m *Manifest) InputsOfClosedWindows() map[string][]string {
	stores := map[string][]string{}
	for _, sink := range m.sinks() {
		if table := m.windowsFor(sink); table != nil {
			for _, topic := range m.inputsFeeding(table) {
				stores[topic] = append(stores[topic], table.Store)
			}
		}
	}
	return stores
}

// windowCorrections returns the correction that a sink needs from a store that keeps its closed windows, if any.
func (m *Manifest) windowCorrections(table, sink *ManifestOperator, old *Manifest) []Correction {
	place := m.place(sink)
	hasWindows := old.anyStore(table.Store) != nil || m.isRebuilt(table.Store)
	if !hasWindows || (sink.WithHistory && !old.hasPlace(place)) {
		return nil
	}
	now := find(m.Stores, table.Store)
	was := m.predecessorIn(place, table.Store, old)
	isSameStore := was != nil && was.Changelog == now.Changelog
	c := Correction{Store: table.Store, Output: place, IsFirst: !old.hasPlace(place) && old.retired(place) == nil}
	c.Refilters = old.retired(place) != nil || (old.hasPlace(place) && m.hasOtherPath(place, old))
	if isSameStore && !now.isMigrated && !c.Refilters && m.whyRefilled(sink, old) == "" {
		return nil
	}
	if was == nil || !m.hasSameRowKeys(was, now, old) {
		return []Correction{c}
	}
	c.Refilters = c.Refilters || !was.hasValuesOf(now) // a filter could misread the previous values
	mayLackWindows := c.Refilters && old.mayFilter(place)
	c.NeedsAllWindows = mayLackWindows && m.mayShareRows(sink) && !(&comparison{old: old, new: m}).mayOverwrite(sink)
	c.FormerKeys = old.retired(place) != nil && was.deletesRows()
	if c.FormerKeys || !isSameStore {
		c.Previous = m.nameAfterDeploy(was)
	}
	return []Correction{c}
}

// mayFilter reports whether the program may have kept some of a table's rows from an output.
func (m *Manifest) mayFilter(place string) bool {
	filters := func(o *ManifestOperator) bool { return o.Emits == prop.Subset || o.Emits == prop.MappedRows }
	return !m.hasPlace(place) || slices.ContainsFunc(m.pathsTo(place), filters)
}

// mayShareRows reports whether the user's code chooses the row for a window's result, so that several windows may get the same one.
func (m *Manifest) mayShareRows(sink *ManifestOperator) bool {
	return !sink.writesTopic() || windowSizeOf(m.writtenTopic(sink)) == "" || slices.ContainsFunc(m.pathTo(sink), (*ManifestOperator).ChangesKey)
}

// hasValuesOf reports whether two stores have the same aggregate and value type.
func (s *ManifestStore) hasValuesOf(other *ManifestStore) bool {
	types := &comparison{}
	typeComparison{comparison: types}.compare(s.contents(), other.contents())
	return s.Fold == other.Fold && len(types.found) == 0
}

// hasOtherPath reports whether the functions between an existing output and its stores have visibly changed.
func (m *Manifest) hasOtherPath(place string, old *Manifest) bool {
	return !slices.Equal(old.rowFunctions(place), m.rowFunctions(place)) || !slices.Equal(old.outputVersions(place), m.outputVersions(place))
}

// hasSameRowKeys reports whether a task can match the rows of an earlier store with those of a current one.
func (m *Manifest) hasSameRowKeys(was, now *ManifestStore, old *Manifest) bool {
	c := &comparison{old: old, new: m}
	isSliced := was.Windows != nil && was.Windows.Sliced
	keysMove := was.Partitions != now.Partitions || c.repartitionedInput(was) != ""
	return was.Changelog != "" && was.Kind == now.Kind && !isSliced && !keysMove && !c.hasOtherKeys(was, now)
}

// whyFrozen says why the windows that have closed before this deploy must keep their results in a sink, or returns "".
//
// Suppose that the app switches from the topic orders to orders-v2, which began yesterday. The rebuilt store lacks last
// week's hours, but not because they were wrong.
func (m *Manifest) whyFrozen(sink *ManifestOperator, old *Manifest) string {
	table := m.windowsFor(sink)
	if table == nil {
		return ""
	}
	now := find(m.Stores, table.Store)
	was := m.predecessorIn(m.place(sink), table.Store, old)
	if was == nil || was.Changelog == now.Changelog {
		return ""
	}
	isCompacted := func(topic string) bool {
		return m.WasCompacted(topic, m.inputID(topic)) || old.WasCompacted(topic, m.inputID(topic))
	}
	switch {
	case (&comparison{old: old, new: m}).hasOtherKeys(was, now):
		return "the key type or the window has changed"
	case now.isMigrated, m.isCaughtUp(table.Store): // the closed windows aren't recomputed
		return ""
	case len(inputsMissingFrom(m.completeEntry(table), old.entry(storePlace(was.Name)), table)) > 0:
		return "they include an input that was removed or recreated"
	case slices.ContainsFunc(m.inputsFeeding(table), isCompacted):
		return "their input is compacted"
	}
	return ""
}

// frozenUntil returns the [Entry.FrozenUntil] for one of the new program's places.
func (s succession) frozenUntil(place string) (until int64) {
	m := s.new
	for _, sink := range m.sinksOf(place) {
		if m.isEmptyAgain(sink, s.old) {
			return 0
		}
		if m.whyFrozen(sink, s.old) != "" {
			was := m.predecessorIn(place, sink.Output.WindowsOf, s.old)
			until = max(until, s.commits.reached(slices.Concat(was.Sources, m.topicsBefore(sink))))
		}
	}
	return max(until, s.old.entry(place).FrozenUntil)
}

// isEmptyAgain reports whether an existing output now writes to a new topic or destination.
func (m *Manifest) isEmptyAgain(sink *ManifestOperator, old *Manifest) bool {
	return m.isRecreated(sink.Topic, "sink", old) || m.isRedirected(sink, old)
}

// resend returns the [plan.Backfill.Resend] for a correction from a store that keeps its closed windows. id identifies the backfill.
func (c Correction) resend(m *Manifest, id uint32) *plan.Resend {
	w := find(m.Stores, c.Store).Windows
	closesWholeWindows := w != nil && w.OnClose && !areSessions(w) && w.Kind != plan.SlidingWindows
	r := &plan.Resend{
		FrozenUntil: m.entry(c.Output).FrozenUntil, Refilters: c.Refilters, NeedsAllWindows: c.NeedsAllWindows,
		InOrder: c.IsFirst && closesWholeWindows,
	}
	if !r.InOrder && slices.ContainsFunc(m.sinksOf(c.Output), m.mayShareRows) {
		r.Survey = &state.Spec{Name: fmt.Sprintf("survey.%08x", id), NoChangelog: true}
	}
	return r
}

// lacksClosedWindows reports whether an existing store has discarded closed windows that one of its outputs now needs.
func (c *comparison) lacksClosedWindows(o *ManifestOperator) bool {
	needsAll := func(sink *ManifestOperator) bool { return !sink.WithHistory && c.new.whyRefilled(sink, c.old) != "" }
	return find(c.old.Stores, o.Store) != nil && !c.old.keepsClosed(o.Store) && slices.ContainsFunc(c.new.windowOutputs(o.Store), needsAll)
}

// discardsClosedWindows reports whether a store loses the last output for which it has kept its closed windows.
func (c *comparison) discardsClosedWindows(o *ManifestOperator) bool {
	return c.old.keepsClosed(o.Store) && !c.new.keepsClosed(o.Store)
}

// describeDiscardedWindows says that a store discards its closed windows, and whether a rollback could recompute them.
func (c *comparison) describeDiscardedWindows(o *ManifestOperator) string {
	const discards = "discards its closed windows, because no keyed output needs them; "
	reverse := &comparison{old: c.new, new: c.old, history: c.history}
	was := find(c.old.Operators, find(c.old.Stores, o.Store).Operator)
	hasOtherStores := slices.ContainsFunc(c.old.withStores(c.old.behind(was.Name))[1:], (*ManifestOperator).hasState)
	if hasOtherStores || areSessions(o.Windows) || reverse.obstacleFor([]*ManifestOperator{was}).why != "" {
		return discards + "if the output returns, it will lack the windows that close meanwhile, unless you raise the store's Version"
	}
	return discards + "if the output returns, they are recomputed from the retained input"
}

// recoverClosedWindows rebuilds the stores that lack closed windows. The user hasn't changed those stores, so it keeps
// them if the rebuild is impossible, would spread to other stores, or would need a correction that is refused.
func (c *comparison) recoverClosedWindows() {
	for _, o := range c.new.storeOperators() {
		d := c.decisions[o.Store]
		if d.Action != Keep || !c.lacksClosedWindows(o) || len(c.rebuiltWith(o)) > 1 {
			continue
		}
		was := find(c.old.Stores, o.Store)
		isRefused := func(sink *ManifestOperator) bool { return c.whyNotCorrectable(o, sink, was) != "" }
		if areSessions(o.Windows) || was.Holds != o.Holds || slices.ContainsFunc(c.existingOutputs(o), isRefused) {
			continue
		}
		if !c.needsPastOfRefillTable(o) && c.tryReplay(o).why == "" {
			d.Why = "an output needs its closed windows"
			d.onlyForOutput = true
		}
	}
}
