package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// A rebuilt store skips the records that were in flight at its cutover, and never emits their results. This file finds the
// operators that would miss those results.

// mixesRecords reports whether an operator has a store whose results can stem from several records. A store that only
// decides whether the current record passes, as in Distinct, doesn't count, because the record keeps its stamp.
func (o *ManifestOperator) mixesRecords() bool {
	onlyFilters := o.Past == prop.OwnResults && o.Emits == prop.Records && o.Holds == prop.HoldsNothing
	return o.Store != "" && !onlyFilters
}

// closesByRecord reports whether an operator's windows must follow the serving program's, although any extra record can
// close some of them.
func (c *Change) closesByRecord(o *ManifestOperator) bool {
	isPinned := c.old.Pins(c.new, o.Store) != nil
	return isPinned && slices.Contains([]string{plan.SlidingWindows, plan.SessionWindows, plan.JoinWindows}, o.Windows.Kind)
}

func (c *Change) dependsOnRebuilt(operator string) bool {
	return slices.ContainsFunc(c.new.walk([]string{operator}, c.new.dependencies), func(o *ManifestOperator) bool { return c.isRebuilt(o.Store) })
}

// needsEveryResult reports whether an operator would miss the results of the records that the rebuilt stores skip.
// A newly added operator usually doesn't: it simply starts where the rebuild ended.
func (c *Change) needsEveryResult(o *ManifestOperator) bool {
	m := c.new
	switch {
	case o.Role == prop.Sink:
		return c.existedBefore(o) && c.missesResults(o)
	case c.isRebuilt(o.Store):
		return false
	case o.Calls != prop.NoCalls, c.exposesLookups(o):
		return true
	case o.Store != "":
		return slices.ContainsFunc(m.behind(o.Name), c.existedBefore)
	}
	return false
}

// existedBefore reports whether the previous program had an operator's store or output.
func (c *Change) existedBefore(o *ManifestOperator) bool {
	place := c.new.place(o)
	return place != "" && c.old.hasPlace(place)
}

// exposesLookups reports whether an operator looks up a rebuilt table and sends its results somewhere other than
// rebuilt stores. The table would be ahead of the records in flight, so they would join against
// rows from their future.
//
// A processor's own stores count as lookups too. A processor skips the records in flight, so its results would be
// missing rather than wrong. That matters only to a store or output that already exists.
func (c *Change) exposesLookups(o *ManifestOperator) bool {
	m := c.new
	lookups := o.Inputs[len(o.senders()):]
	if !slices.ContainsFunc(lookups, c.dependsOnRebuilt) {
		return false
	}
	isTable := func(name string) bool { return find(m.Operators, name).Role != prop.Store }
	readsTable := slices.ContainsFunc(lookups, isTable)
	isRebuilt := func(later *ManifestOperator) bool { return c.isRebuilt(later.Store) }
	return slices.ContainsFunc(m.reached(o.Name, isRebuilt), func(later *ManifestOperator) bool {
		if m.place(later) == "" || isRebuilt(later) {
			return false
		}
		return readsTable || c.existedBefore(later)
	})
}

// missesResults reports whether skipped records would leave a gap in an existing output. A table output is safe unless it
// needs every update, because it is corrected at the cutover. So are final window results, if the rebuild leaves those
// windows open for the app to emit.
func (c *Change) missesResults(sink *ManifestOperator) bool {
	m := c.new
	if slices.ContainsFunc(m.pathTo(sink), func(o *ManifestOperator) bool { return o.Role == prop.LateOutput }) {
		return true
	}
	return slices.ContainsFunc(m.storeOperators(), func(store *ManifestOperator) bool {
		if !c.isRebuilt(store.Store) {
			return false
		}
		outputs := m.outputsOf(store)
		isPinned := c.old.Pins(m, store.Store) != nil
		if slices.Contains(outputs.tables, sink) {
			return m.needsEveryUpdate(sink) || (store.Windows != nil && !isPinned)
		}
		return slices.Contains(outputs.streams, sink) && !(store.Final() && isPinned)
	})
}

// needsEveryUpdate reports whether a sink receives a stream, as opposed to a table whose intermediate updates may be left out.
func (d *Description) needsEveryUpdate(sink *ManifestOperator) bool {
	return slices.ContainsFunc(sink.Inputs, func(name string) bool {
		input := find(d.Operators, name)
		return input == nil || !input.SkipsUpdates
	})
}
