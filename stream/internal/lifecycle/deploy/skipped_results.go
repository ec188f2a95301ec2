package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A rebuilt store skips the records that were in flight at its cutover, and never emits their results. This file finds the
// operators that would miss those results.

// mixesRecords reports whether an operator has a store whose results can stem from several records. A store that only
// decides whether the current record passes, as in Distinct, doesn't count, because the record keeps its stamp.
func mixesRecords(o *manifest.Operator) bool {
	onlyFilters := o.Past == prop.OwnResults && o.Emits == prop.Records && o.Holds == prop.HoldsNothing
	return o.Store != "" && !onlyFilters
}

// closesByRecord reports whether an operator's windows must follow the serving program's, although any extra record can
// close some of them.
func (c *Change) closesByRecord(o *manifest.Operator) bool {
	isPinned := PinnedStore(c.old, c.new, o.Store) != nil
	return isPinned && slices.Contains([]string{plan.SlidingWindows, plan.SessionWindows, plan.JoinWindows}, o.Windows.Kind)
}

func (c *Change) dependsOnRebuilt(operator string) bool {
	return slices.ContainsFunc(c.new.Walk([]string{operator}, c.new.Dependencies), func(o *manifest.Operator) bool { return c.isRebuilt(o.Store) })
}

// needsEveryResult reports whether an operator would miss the results of the records that the rebuilt stores skip.
// A newly added operator usually doesn't: it simply starts where the rebuild ended.
func (c *Change) needsEveryResult(o *manifest.Operator) bool {
	m := c.new
	switch {
	case o.Role == prop.Sink:
		return c.existedBefore(o) && c.missesResults(o)
	case c.isRebuilt(o.Store):
		return false
	case o.Calls != prop.NoCalls, c.exposesLookups(o):
		return true
	case o.Store != "":
		return slices.ContainsFunc(m.Behind(o.Name), c.existedBefore)
	}
	return false
}

// existedBefore reports whether the previous program had an operator's store or output.
func (c *Change) existedBefore(o *manifest.Operator) bool {
	place := c.new.PlaceOf(o)
	return place != manifest.NoPlace && c.old.HasPlace(place)
}

// exposesLookups reports whether an operator looks up a rebuilt table and sends its results somewhere other than
// rebuilt stores. The table would be ahead of the records in flight, so they would join against
// rows from their future.
//
// A processor's own stores count as lookups too. A processor skips the records in flight, so its results would be
// missing rather than wrong. That matters only to a store or output that already exists.
func (c *Change) exposesLookups(o *manifest.Operator) bool {
	m := c.new
	lookups := o.Inputs[len(o.Senders()):]
	if !slices.ContainsFunc(lookups, c.dependsOnRebuilt) {
		return false
	}
	isTable := func(name string) bool { return m.Operator(name).Role != prop.Store }
	readsTable := slices.ContainsFunc(lookups, isTable)
	isRebuilt := func(later *manifest.Operator) bool { return c.isRebuilt(later.Store) }
	return slices.ContainsFunc(m.Reached(o.Name, isRebuilt), func(later *manifest.Operator) bool {
		if m.PlaceOf(later) == manifest.NoPlace || isRebuilt(later) {
			return false
		}
		return readsTable || c.existedBefore(later)
	})
}

// missesResults reports whether skipped records would leave a gap in an existing output. A table output is safe unless it
// needs every update, because it is corrected at the cutover. So are final window results, if the rebuild leaves those
// windows open for the app to emit.
func (c *Change) missesResults(sink *manifest.Operator) bool {
	m := c.new
	if slices.ContainsFunc(pathTo(m, sink), func(o *manifest.Operator) bool { return o.Role == prop.LateOutput }) {
		return true
	}
	return slices.ContainsFunc(m.StoreOperators(), func(store *manifest.Operator) bool {
		if !c.isRebuilt(store.Store) {
			return false
		}
		outputs := m.OutputsOf(store)
		isPinned := PinnedStore(c.old, m, store.Store) != nil
		if slices.Contains(outputs.Tables, sink) {
			return needsEveryUpdate(m, sink) || (store.Windows != nil && !isPinned)
		}
		return slices.Contains(outputs.Streams, sink) && !(store.Final() && isPinned)
	})
}

// needsEveryUpdate reports whether a sink receives a stream, as opposed to a table whose intermediate updates may be left out.
func needsEveryUpdate(m *manifest.Manifest, sink *manifest.Operator) bool {
	return slices.ContainsFunc(sink.Inputs, func(name string) bool {
		input := m.Operator(name)
		return input == nil || !input.SkipsUpdates
	})
}
