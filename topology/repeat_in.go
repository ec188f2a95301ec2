package topology

import "slices"

// RepeatIn computes this table's aggregation again, in longer windows. name is the name of the new store.
//
//	minutes := hits.GroupByKey().Window(topology.Tumbling(time.Minute)).Count("minutes", topology.OnWindowClose())
//	hours := minutes.RepeatIn("hours", topology.Tumbling(time.Hour))
//	days := hours.RepeatIn("days", topology.Days(time.UTC))
//
// Each level aggregates the original records, so each level decides for itself which records are late. If a hit from 12:05 arrives
// at 12:30, "minutes" drops it and reports it as late, but it still counts in its hour and its day. Means and percentiles are right
// at every level, without a [Merger]. In return, your function runs once per level for each record, and records aren't
// pre-aggregated before a repartition. To aggregate the minutes' results instead, use [WindowedTable.Rewindow].
//
// The new windows have at least this table's grace. They also inherit its options, such as [OnWindowClose], [OnError], [Migrate] and
// the number of its [Version], and opts are applied on top. Choices about a single store aren't inherited: [Retention], [Formerly],
// [Permanent], [VersionOption.FromNow] and [VersionOption.FromRetained].
//
// Call RepeatIn on the table that an aggregation or another RepeatIn returns, before you filter or map it.
func (t *WindowedTable[K, V]) RepeatIn[_ onUse](name string, w Windows, opts ...WindowOption) *WindowedTable[K, V] {
	return newWindowedTable[K, V](t.table.repeatIn(name, w, opts))
}

// windowedAggregation adds an aggregation of g to the topology, and returns the resulting table. It may modify o.
type windowedAggregation func(g *windowedFlow, name string, o *options) table

// windowedOrigin records how a table with windows was aggregated, so that [WindowedTable.RepeatIn] can repeat the aggregation.
type windowedOrigin struct {
	add     windowedAggregation
	input   flow
	options options
	// results is the node ID of the table that add returned.
	results int
}

// aggregate adds an aggregation that can be repeated in longer windows.
func (g *windowedFlow) aggregate(name string, add windowedAggregation, o *options) table {
	origin := windowedOrigin{add: add, input: g.out, options: *o}
	t := add(g, name, o)
	origin.results = t.out.node
	t.windows.origin = origin
	return t
}

func (t table) repeatIn(name string, w Windows, opts []WindowOption) table {
	top := t.out.t
	origin := t.windows.origin
	if origin.results != t.out.node {
		top.mistake(name, "RepeatIn repeats only the aggregation, so it would skip %q: call RepeatIn on the aggregation's own table, "+
			"and then filter, map or suppress each level", t.out.name())
		return t
	}
	o := origin.options.inherited()
	for _, opt := range opts {
		opt.(option)(o)
	}
	if inherited := origin.options.version; inherited != nil && *o.version < *inherited {
		top.mistake(name, "Version is %d, but the aggregation that RepeatIn repeats has version %d: raise this version too, or remove the option",
			*o.version, *inherited)
	}
	isValid := w.complaint() == "" // otherwise the aggregation reports the mistake
	if isValid && w.grace.length < t.windows.grace.length {
		w.grace = t.windows.grace
	}
	longer := &windowedFlow{out: origin.input, windows: w}
	return longer.aggregate(name, origin.add, o)
}

// inherited returns a copy of the options without the choices that apply to a single store.
func (o *options) inherited() *options {
	copied := *o
	copied.retention = 0
	copied.formerly = nil
	copied.permanent = ""
	copied.versionPast = ""
	copied.serdes = slices.Clone(o.serdes)
	copied.migrations = slices.Clone(o.migrations)
	return &copied
}
