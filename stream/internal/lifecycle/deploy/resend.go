package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A windowed store with a keyed output keeps its closed windows for as long as their input is retained. This file
// decides when they are sent to the output again. docs/contributing/decisions/keyed-outputs.md explains the design.

// windowsFor returns the aggregation that keeps its closed windows for a sink, or nil.
func windowsFor(m *manifest.Manifest, sink *manifest.Operator) *manifest.Operator {
	if s := m.Store(sink.Output.WindowsOf); s != nil {
		return m.Operator(s.Operator)
	}
	return nil
}

// windowOutputs returns the sinks for which a store keeps its closed windows.
func windowOutputs(m *manifest.Manifest, store string) []*manifest.Operator {
	return slices.DeleteFunc(m.Sinks(), func(sink *manifest.Operator) bool { return sink.Output.WindowsOf != store })
}

func keepsClosed(m *manifest.Manifest, store string) bool { return len(windowOutputs(m, store)) > 0 }

// InputsOfClosedWindows lists, by input topic, the stores that keep closed windows until the topic loses their records.
func InputsOfClosedWindows(m *manifest.Manifest) map[string][]string {
	stores := map[string][]string{}
	for _, sink := range m.Sinks() {
		if table := windowsFor(m, sink); table != nil {
			for _, topic := range m.InputsFeeding(table) {
				stores[topic] = append(stores[topic], table.Store)
			}
		}
	}
	return stores
}

// windowCorrections returns the correction that a sink needs from a store that keeps its closed windows, if any.
func (c *Change) windowCorrections(table, sink *manifest.Operator) []manifest.Correction {
	place := c.new.PlaceOf(sink)
	hasWindows := c.old.AnyStore(table.Store) != nil || c.isRebuilt(table.Store)
	if !hasWindows || (sink.WithHistory && !c.old.HasPlace(place)) {
		return nil
	}
	now := c.new.Store(table.Store)
	was := c.predecessorIn(place, table.Store)
	isSameStore := was != nil && was.Changelog == now.Changelog
	correction := manifest.Correction{Store: table.Store, Output: place, IsFirst: !c.old.HasPlace(place) && c.old.Retired(place) == nil}
	correction.Refilters = c.old.Retired(place) != nil || (c.old.HasPlace(place) && c.hasOtherPath(place))
	if isSameStore && !c.isMigrated[now.Name] && !correction.Refilters && c.whyRefilled(sink) == "" {
		return nil
	}
	if was == nil || !c.hasSameRowKeys(was, now) {
		return []manifest.Correction{correction}
	}
	correction.Refilters = correction.Refilters || !hasValuesOf(was, now) // a filter could misread the previous values
	mayLackWindows := correction.Refilters && mayFilter(c.old, place)
	correction.NeedsAllWindows = mayLackWindows && mayShareRows(c.new, sink) && !c.mayOverwrite(sink)
	correction.FormerKeys = c.old.Retired(place) != nil && deletesRows(was)
	if correction.FormerKeys || !isSameStore {
		correction.Previous = c.nameAfterDeploy(was)
	}
	return []manifest.Correction{correction}
}

// mayFilter reports whether the program may have kept some of a table's rows from an output.
func mayFilter(m *manifest.Manifest, place manifest.Place) bool {
	filters := func(o *manifest.Operator) bool { return o.Emits == prop.Subset || o.Emits == prop.MappedRows }
	return !m.HasPlace(place) || slices.ContainsFunc(pathsTo(m, place), filters)
}

// mayShareRows reports whether the user's code chooses the row for a window's result, so that several windows may get the same one.
func mayShareRows(m *manifest.Manifest, sink *manifest.Operator) bool {
	return !sink.WritesTopic() || manifest.WindowSizeOf(writtenTopic(m, sink)) == "" || slices.ContainsFunc(pathTo(m, sink), (*manifest.Operator).ChangesKey)
}

// hasValuesOf reports whether two stores have the same aggregate and value type.
func hasValuesOf(s *manifest.Store, other *manifest.Store) bool {
	return s.Fold == other.Fold && len(typeChanges(storeContents(s), storeContents(other))) == 0
}

// hasOtherPath reports whether the functions between an existing output and its stores have visibly changed.
func (c *Change) hasOtherPath(place manifest.Place) bool {
	return !slices.Equal(rowFunctions(c.old, place), rowFunctions(c.new, place)) || !slices.Equal(outputVersions(c.old, place), outputVersions(c.new, place))
}

// hasSameRowKeys reports whether a task can match the rows of an earlier store with those of a current one.
func (c *Change) hasSameRowKeys(was, now *manifest.Store) bool {
	isSliced := was.Windows != nil && was.Windows.Sliced
	return was.Changelog != "" && was.Kind == now.Kind && !isSliced && !c.movesKeys(was, now) && !hasOtherKeys(was, now)
}

// whyFrozen says why the windows that have closed before this deploy must keep their results in a sink, or returns "".
//
// Suppose that the app switches from the topic orders to orders-v2, which began yesterday. The rebuilt store lacks last
// week's hours, but not because they were wrong.
func (c *Change) whyFrozen(sink *manifest.Operator) string {
	table := windowsFor(c.new, sink)
	if table == nil {
		return ""
	}
	now := c.new.Store(table.Store)
	was := c.predecessorIn(c.new.PlaceOf(sink), table.Store)
	if was == nil || was.Changelog == now.Changelog {
		return ""
	}
	isCompacted := func(topic string) bool {
		return c.new.WasCompacted(topic, c.new.InputID(topic)) || c.old.WasCompacted(topic, c.new.InputID(topic))
	}
	switch {
	case hasOtherKeys(was, now):
		return "the key type or the window has changed"
	case c.isMigrated[now.Name], c.isCaughtUp(table.Store): // the closed windows aren't recomputed
		return ""
	case len(inputsMissingFrom(c.new.CompleteEntry(table), c.old.Entry(manifest.StorePlace(was.Name)), table)) > 0:
		return "they include an input that was removed or recreated"
	case slices.ContainsFunc(c.new.InputsFeeding(table), isCompacted):
		return "their input is compacted"
	}
	return ""
}

// frozenUntil returns the [manifest.Entry.FrozenUntil] for one of the new program's places.
func (s *Succession) frozenUntil(place manifest.Place) (until int64) {
	m := s.new
	for _, sink := range m.SinksOf(place) {
		if s.isEmptyAgain(sink) {
			return 0
		}
		if s.whyFrozen(sink) != "" {
			was := s.predecessorIn(place, sink.Output.WindowsOf)
			until = max(until, s.commits.reached(slices.Concat(was.Sources, m.TopicsBefore(sink))))
		}
	}
	return max(until, s.old.Entry(place).FrozenUntil)
}

// isEmptyAgain reports whether an existing output now writes to a new topic or destination.
func (c *Change) isEmptyAgain(sink *manifest.Operator) bool {
	return c.isRecreated(sink.Topic, manifest.Sink) || c.isRedirected(sink)
}

// resendFor returns the [plan.Backfill.Resend] for a correction from a store that keeps its closed windows. id identifies the backfill.
func resendFor(c manifest.Correction, m *manifest.Manifest, id uint32) *plan.Resend {
	w := m.Store(c.Store).Windows
	closesWholeWindows := w != nil && w.OnClose && !areSessions(w) && w.Kind != plan.SlidingWindows
	r := &plan.Resend{
		FrozenUntil: m.Entry(c.Output).FrozenUntil, Refilters: c.Refilters, NeedsAllWindows: c.NeedsAllWindows,
		InOrder: c.IsFirst && closesWholeWindows,
	}
	sharesRows := func(sink *manifest.Operator) bool { return mayShareRows(m, sink) }
	if !r.InOrder && slices.ContainsFunc(m.SinksOf(c.Output), sharesRows) {
		r.Survey = &state.Spec{Name: fmt.Sprintf("survey.%08x", id), NoChangelog: true}
	}
	return r
}

// lacksClosedWindows reports whether an existing store has discarded closed windows that one of its outputs now needs.
func (c *Change) lacksClosedWindows(o *manifest.Operator) bool {
	needsAll := func(sink *manifest.Operator) bool { return !sink.WithHistory && c.whyRefilled(sink) != "" }
	return c.old.Store(o.Store) != nil && !keepsClosed(c.old, o.Store) && slices.ContainsFunc(windowOutputs(c.new, o.Store), needsAll)
}

// recoverClosedWindows rebuilds the stores that lack closed windows. The user hasn't changed those stores, so it keeps
// them if the rebuild is impossible, would spread to other stores, or would need a correction that is refused.
func (c *comparison) recoverClosedWindows() {
	for _, o := range c.new.StoreOperators() {
		d := c.decisions[o.Store]
		if d.Action != Keep || !c.lacksClosedWindows(o) || len(c.rebuiltWith(o)) > 1 {
			continue
		}
		was := c.old.Store(o.Store)
		isRefused := func(sink *manifest.Operator) bool { return c.whyNotCorrectable(o, sink, was) != "" }
		if areSessions(o.Windows) || was.Holds != o.Holds || slices.ContainsFunc(c.existingOutputs(o), isRefused) {
			continue
		}
		if !c.needsPastOfRefillTable(o) && c.tryReplay(o).why == "" {
			d.Why = "an output needs its closed windows"
			d.onlyForOutput = true
		}
	}
}
