package topology

import (
	"time"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/operator/stateless"
	"github.com/leatlog/leat/topology/internal/run"
)

// WindowedTable has a value for each key and window. The aggregations of a [WindowedGroup] return one. It emits the changed
// values, or with [OnWindowClose] each value once.
type WindowedTable[K, V any] struct{ table table }

// tableWindows describes the keys of a [WindowedTable].
type tableWindows struct {
	Windows
	// key is the Serde[K] of the keys without their windows.
	key run.Format
	// origin is the aggregation that has created the windows.
	origin windowedOrigin
}

// Stream returns every update of the table, see [Table.Stream]. The value is null if a key was removed, as when two sessions are merged. The
// compiler infers W, so the result is a *Stream[WindowedKey[K], V].
func (t *WindowedTable[K, V]) Stream[W WindowedKey[K]]() *Stream[W, V] {
	return &Stream[W, V]{updatesOf[W, V](t.table, false)}
}

// To writes the updates of the table to a topic. Its keys need the serde of serde.Windowed, serde.Session or serde.Calendar.
func (t *WindowedTable[K, V]) To(topic Topic[WindowedKey[K], V], opts ...Option) {
	writeTo(updatesOf[WindowedKey[K], V](t.table, true), &topic, opts)
}

// Filter is [Table.Filter] for a table with windows. With [OnWindowClose], it emits nothing for a rejected result, because
// there is no earlier value to remove.
func (t *WindowedTable[K, V]) Filter(f func(V) bool, opts ...Option) *WindowedTable[K, V] {
	accept := func(_ WindowedKey[K], v V) (V, bool) { return v, f(v) }
	return &WindowedTable[K, V]{transformTable(t.table, "filter-table", f != nil, accept, opts)}
}

// MapValues is [Table.MapValues] for a table with windows.
func (t *WindowedTable[K, V]) MapValues[V2 any](f func(V) V2, opts ...Option) *WindowedTable[K, V2] {
	replace := func(_ WindowedKey[K], v V) (V2, bool) { return f(v), true }
	return &WindowedTable[K, V2]{transformTable(t.table, "map-table", f != nil, replace, opts)}
}

// MapRows is [Table.MapRows] for a table with windows. Use it to copy the window into the value.
func (t *WindowedTable[K, V]) MapRows[V2 any](f func(WindowedKey[K], V) (value V2, keep bool), opts ...Option) *WindowedTable[K, V2] {
	return &WindowedTable[K, V2]{transformTable(t.table, "map-table", f != nil, f, opts)}
}

// DropWindow returns the updates of the table with their keys alone. They are still in the partitions of these keys, so you
// can join them or aggregate them again without a repartition topic. Updates that remove a value are left out.
// To add up the results, give the aggregation the option [OnWindowClose]. Otherwise a window can have several updates.
//
//	counts.DropWindow().JoinTable(limits, checkLimit)
func (t *WindowedTable[K, V]) DropWindow() *Stream[K, V] {
	s := t.table.out
	op := s.stateless(pureStep("drop-window", prop.SameKeys, prop.WindowUpdates), true, nil)
	node := op.add(stateless.DropWindow(inputOf[WindowedKey[K], V](s, op.policy)))
	return &Stream[K, V]{flow{s.t, node, t.table.windows.key, s.value}}
}

// Rewindow groups the results of each key by longer windows, without a repartition topic. Here it finds each hour's busiest minute:
//
//	minutes := hits.GroupByKey().Window(topology.Tumbling(time.Minute)).Count("minutes", topology.OnWindowClose())
//	peaks := minutes.Rewindow(topology.Tumbling(time.Hour)).Max("peaks", topology.Identity, topology.OnWindowClose())
//
// A record that was late for its minute is in no result, so the hour won't see it either. For hourly totals that include such
// records, use [WindowedTable.RollUp].
//
// The table must emit [OnWindowClose], because the updates of a minute would otherwise be added up. Its windows must not
// overlap, and each must lie within the longer windows. A session counts in the windows that have its last record. The
// longer windows need no grace: an hour closes when its last minute does.
func (t *WindowedTable[K, V]) Rewindow[_ onUse](w Windows) *WindowedGroup[K, V] {
	t.table.checkRewindow(w)
	return t.DropWindow().GroupByKey().Window(w)
}

func (t table) checkRewindow(outer Windows) {
	inner := t.windows
	top := t.out.t
	name := t.out.name()
	switch {
	case inner.complaint() != "" || outer.complaint() != "": // the aggregations report that
	case !t.isFinal():
		top.mistake(name, "Rewindow would add up every update of a window: give the aggregation the option OnWindowClose")
	case outer.kind != timeWindows:
		top.mistake(name, "Rewindow needs tumbling, hopping or calendar windows, but has %v: use DropWindow and GroupByKey for other windows", outer)
	case inner.kind == sessionWindows:
	case inner.kind == slidingWindows || inner.size != inner.advance:
		top.mistake(name, "Rewindow would count records several times, because the windows (%v) overlap: begin with tumbling windows", inner.Windows)
	default:
		if at := outer.firstCutThrough(inner.Windows); at != "" {
			top.mistake(name, "the windows of Rewindow (%v) have a boundary at %s, inside a window of the table (%v): choose windows that fit into each other",
				outer, at, inner.Windows)
		}
	}
}

// firstCutThrough returns a time at which one of the windows w begins or ends inside one of inner, or "".
func (w Windows) firstCutThrough(inner Windows) string {
	for _, window := range w.sample() {
		for _, boundary := range []int64{window.Start, window.End} {
			if inner.latestAt(boundary).Start != boundary {
				return time.UnixMilli(boundary).UTC().Format(time.RFC3339Nano)
			}
		}
	}
	return ""
}

// sample returns windows that follow each other. The boundaries of calendar windows follow no formula, so there are enough
// to see every change of the clocks in a year.
func (w Windows) sample() []Window {
	windows := []Window{w.latestAt(time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC).UnixMilli())}
	for i := range 399 {
		windows = append(windows, w.latestAt(windows[i].End))
	}
	return windows
}

// latestAt returns the last tumbling, hopping or calendar window that has a time, in milliseconds since the Unix epoch.
func (w Windows) latestAt(ms int64) Window {
	if w.calendar != nil {
		return w.calendar.Window(ms)
	}
	start := ms - ms%w.advance.Milliseconds()
	return Window{Start: start, End: start + w.size.Milliseconds()}
}
