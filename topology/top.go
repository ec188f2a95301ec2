package topology

import (
	"time"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/aggregate"
	"github.com/leatlog/leat/topology/internal/operator/stateless"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// Top returns the n keys with the largest values in each window, in descending order. It emits one record per window
// when the window closes, with the window's start as its timestamp. The compiler infers R, so the result is a
// *Stream[Window, []KeyValue[K, V]].
//
//	views.Count("views", topology.OnWindowClose()).Top("most-viewed", 3, cmp.Compare)
//
// compare returns a negative number if a < b, zero if a == b, and a positive number if a > b. Keys with equal values
// are sorted by their encoded form, so the result doesn't depend on timing.
//
// The table must use [OnWindowClose] with tumbling, hopping or calendar windows. Its rows pass through the internal
// topic <app>-<name>-candidates-repartition into a store with the given name, which keeps at most n entries per open
// window.
func (t *WindowedTable[K, V]) Top[R []KeyValue[K, V]](name string, n int, compare func(a, b V) int, opts ...StoreOption) *Stream[Window, R] {
	all := func(K) string { return "" }
	return &Stream[Window, R]{top[R](t.table, name, n, all, compare, func(key WindowedKey[string]) Window { return key.Window }, collect(opts))}
}

// TopBy is like [WindowedTable.Top], but ranks each group of keys separately, such as the most viewed pages in each
// country.
func (t *WindowedTable[K, V]) TopBy[G any, R []KeyValue[K, V]](name string, n int, group func(K) G, compare func(a, b V) int, opts ...StoreOption) *Stream[WindowedKey[G], R] {
	out := top[R](t.table, name, n, group, compare, func(key WindowedKey[G]) WindowedKey[G] { return key }, collect(opts))
	out.key = windowedSerde(serde.For[G](), t.table.windows.Windows)
	return &Stream[WindowedKey[G], R]{out}
}

// top adds the operators that rank a table's results, and returns their output. resultKey computes the output keys.
//
// Each result is stamped with its window's start and repartitioned by group. A second aggregation then collects the
// results, in windows that run from one window start to the next. The table's output watermark is the start of its
// oldest open window, so a ranking closes as soon as all upstream tasks have emitted the corresponding window.
func top[R []KeyValue[K, V], K, V, G, W any](t table, name string, n int, group func(K) G, compare func(a, b V) int, resultKey func(WindowedKey[G]) W, o *options) flow {
	s := t.out.stored(name, o)
	windows := t.windows.Windows
	t.checkTop(name, n, group != nil && compare != nil)
	ranking := aggregate.Ranking[K, V, KeyValue[K, V]]{Key: t.windows.key.(Serde[K]), Value: s.value.(Serde[V]), Size: n, Compare: compare}

	first := graph.Node{Name: name + "-candidates", Kind: graph.GroupBy, Properties: grouping}
	op, candidates := flow{s.t, s.node, serde.For[G](), ranking.EntrySerde()}.regroup(first, o.forCandidates())
	candidates = addRegroup[G, KeyValue[K, V]](op, candidates, stateless.ByWindow(inputOf[WindowedKey[K], V](s, op.policy), func(key K, value V) (G, KeyValue[K, V]) {
		return group(key), KeyValue[K, V]{key, value}
	}))

	o.serdes = nil
	o.migrations = nil
	o.onClose = true
	o.discardsClosed = t.windows.origin.options.discardsClosed
	if before, found := s.t.upstream.closingWhenIdle(s.t.graph.Nodes[s.node]); found {
		o.idle = new(time.Duration(before.Windows.IdleMS) * time.Millisecond)
	}
	starts := &windowedFlow{out: candidates, windows: Windows{size: windows.advance, advance: windows.advance, calendar: windows.calendar}}
	step := func(entries []KeyValue[K, V], found bool, r *run.Record[G, KeyValue[K, V]]) ([]KeyValue[K, V], error) {
		if !found {
			entries = nil
		}
		return ranking.Add(entries, r.Value)
	}
	ranked := aggregateByWindow(starts, name, aggregator[G, KeyValue[K, V], []KeyValue[K, V]]{traits: traits{kind: "top", given: true}, serde: ranking, step: step}, o).out
	s.t.graph.Nodes[ranked.node].Layout = "" // the rows hold rankings rather than plain values

	op = ranked.pure("map", prop.NewKeys, prop.Updates, true, nil)
	op.node.Optional = true // a stateful operator's results may go unused
	node := op.add(stateless.Map(inputOf[WindowedKey[G], R](ranked, op.policy), func(r *run.Record[WindowedKey[G], R]) (W, R, error) {
		return resultKey(WindowedKey[G]{Key: r.Key.Key, Window: windows.latestAt(r.Key.Start)}), r.Value, nil
	}))
	s.t.windows[node] = windows
	return results[W, R](ranked, node)
}

// forCandidates returns the subset of Top's options that apply to its repartition.
func (o *options) forCandidates() *options {
	return &options{policy: o.policy, formerly: o.formerNameOf("-candidates")}
}

func (t table) checkTop(name string, n int, given bool) {
	top := t.out.t
	top.needs(given, name, "top")
	if n < 1 {
		top.mistake(name, "it keeps the top %d: keep at least 1", n)
	}
	if !t.isFinal() {
		top.mistake(name, "it ranks the results of closed windows: pass OnWindowClose to the preceding aggregation")
	}
	if t.windows.kind != timeWindows {
		top.mistake(name, "each key has windows of its own (%v), so keys cannot be compared: use tumbling, hopping or calendar windows", t.windows.Windows)
	}
}
