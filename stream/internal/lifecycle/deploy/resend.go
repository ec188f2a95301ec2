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
func (d *Description) windowsFor(sink *ManifestOperator) *ManifestOperator {
	if s := find(d.Stores, sink.Output.WindowsOf); s != nil {
		return find(d.Operators, s.Operator)
	}
	return nil
}

// windowOutputs returns the sinks for which a store keeps its closed windows.
func (d *Description) windowOutputs(store string) []*ManifestOperator {
	return slices.DeleteFunc(d.sinks(), func(sink *ManifestOperator) bool { return sink.Output.WindowsOf != store })
}

func (d *Description) keepsClosed(store string) bool { return len(d.windowOutputs(store)) > 0 }

// InputsOfClosedWindows lists, by input topic, the stores that keep closed windows until the topic loses their records.
func (d *Description) InputsOfClosedWindows() map[string][]string {
	stores := map[string][]string{}
	for _, sink := range d.sinks() {
		if table := d.windowsFor(sink); table != nil {
			for _, topic := range d.inputsFeeding(table) {
				stores[topic] = append(stores[topic], table.Store)
			}
		}
	}
	return stores
}

// windowCorrections returns the correction that a sink needs from a store that keeps its closed windows, if any.
func (c *Change) windowCorrections(table, sink *ManifestOperator) []Correction {
	place := c.new.place(sink)
	hasWindows := c.old.anyStore(table.Store) != nil || c.isRebuilt(table.Store)
	if !hasWindows || (sink.WithHistory && !c.old.hasPlace(place)) {
		return nil
	}
	now := find(c.new.Stores, table.Store)
	was := c.predecessorIn(place, table.Store)
	isSameStore := was != nil && was.Changelog == now.Changelog
	correction := Correction{Store: table.Store, Output: place, IsFirst: !c.old.hasPlace(place) && c.old.retired(place) == nil}
	correction.Refilters = c.old.retired(place) != nil || (c.old.hasPlace(place) && c.hasOtherPath(place))
	if isSameStore && !c.isMigrated[now.Name] && !correction.Refilters && c.whyRefilled(sink) == "" {
		return nil
	}
	if was == nil || !c.hasSameRowKeys(was, now) {
		return []Correction{correction}
	}
	correction.Refilters = correction.Refilters || !was.hasValuesOf(now) // a filter could misread the previous values
	mayLackWindows := correction.Refilters && c.old.mayFilter(place)
	correction.NeedsAllWindows = mayLackWindows && c.new.mayShareRows(sink) && !c.mayOverwrite(sink)
	correction.FormerKeys = c.old.retired(place) != nil && was.deletesRows()
	if correction.FormerKeys || !isSameStore {
		correction.Previous = c.nameAfterDeploy(was)
	}
	return []Correction{correction}
}

// mayFilter reports whether the program may have kept some of a table's rows from an output.
func (d *Description) mayFilter(place string) bool {
	filters := func(o *ManifestOperator) bool { return o.Emits == prop.Subset || o.Emits == prop.MappedRows }
	return !d.hasPlace(place) || slices.ContainsFunc(d.pathsTo(place), filters)
}

// mayShareRows reports whether the user's code chooses the row for a window's result, so that several windows may get the same one.
func (d *Description) mayShareRows(sink *ManifestOperator) bool {
	return !sink.writesTopic() || windowSizeOf(d.writtenTopic(sink)) == "" || slices.ContainsFunc(d.pathTo(sink), (*ManifestOperator).ChangesKey)
}

// hasValuesOf reports whether two stores have the same aggregate and value type.
func (s *ManifestStore) hasValuesOf(other *ManifestStore) bool {
	return s.Fold == other.Fold && len(typeChanges(s.contents(), other.contents())) == 0
}

// hasOtherPath reports whether the functions between an existing output and its stores have visibly changed.
func (c *Change) hasOtherPath(place string) bool {
	return !slices.Equal(c.old.rowFunctions(place), c.new.rowFunctions(place)) || !slices.Equal(c.old.outputVersions(place), c.new.outputVersions(place))
}

// hasSameRowKeys reports whether a task can match the rows of an earlier store with those of a current one.
func (c *Change) hasSameRowKeys(was, now *ManifestStore) bool {
	isSliced := was.Windows != nil && was.Windows.Sliced
	return was.Changelog != "" && was.Kind == now.Kind && !isSliced && !c.movesKeys(was, now) && !hasOtherKeys(was, now)
}

// whyFrozen says why the windows that have closed before this deploy must keep their results in a sink, or returns "".
//
// Suppose that the app switches from the topic orders to orders-v2, which began yesterday. The rebuilt store lacks last
// week's hours, but not because they were wrong.
func (c *Change) whyFrozen(sink *ManifestOperator) string {
	table := c.new.windowsFor(sink)
	if table == nil {
		return ""
	}
	now := find(c.new.Stores, table.Store)
	was := c.predecessorIn(c.new.place(sink), table.Store)
	if was == nil || was.Changelog == now.Changelog {
		return ""
	}
	isCompacted := func(topic string) bool {
		return c.new.WasCompacted(topic, c.new.inputID(topic)) || c.old.WasCompacted(topic, c.new.inputID(topic))
	}
	switch {
	case hasOtherKeys(was, now):
		return "the key type or the window has changed"
	case c.isMigrated[now.Name], c.isCaughtUp(table.Store): // the closed windows aren't recomputed
		return ""
	case len(inputsMissingFrom(c.new.completeEntry(table), c.old.entry(storePlace(was.Name)), table)) > 0:
		return "they include an input that was removed or recreated"
	case slices.ContainsFunc(c.new.inputsFeeding(table), isCompacted):
		return "their input is compacted"
	}
	return ""
}

// frozenUntil returns the [Entry.FrozenUntil] for one of the new program's places.
func (s *Succession) frozenUntil(place string) (until int64) {
	m := s.new
	for _, sink := range m.sinksOf(place) {
		if s.isEmptyAgain(sink) {
			return 0
		}
		if s.whyFrozen(sink) != "" {
			was := s.predecessorIn(place, sink.Output.WindowsOf)
			until = max(until, s.commits.reached(slices.Concat(was.Sources, m.topicsBefore(sink))))
		}
	}
	return max(until, s.old.entry(place).FrozenUntil)
}

// isEmptyAgain reports whether an existing output now writes to a new topic or destination.
func (c *Change) isEmptyAgain(sink *ManifestOperator) bool {
	return c.isRecreated(sink.Topic, "sink") || c.isRedirected(sink)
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
func (c *Change) lacksClosedWindows(o *ManifestOperator) bool {
	needsAll := func(sink *ManifestOperator) bool { return !sink.WithHistory && c.whyRefilled(sink) != "" }
	return find(c.old.Stores, o.Store) != nil && !c.old.keepsClosed(o.Store) && slices.ContainsFunc(c.new.windowOutputs(o.Store), needsAll)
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
