package topology

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/aggregate"
	"github.com/leatlog/leat/topology/internal/operator/stateless"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// Top returns the n keys with the greatest values in each window, the greatest first. It emits one record for each window, when
// the window closes:
//
//	views.Count("views", topology.OnWindowClose()).Top("most-viewed", 3, cmp.Compare)
//
// compare returns a negative number if a is less than b, zero if they are equal, and a positive number otherwise. Of keys with
// equal values, the one that is less in its encoded form comes first, so the result does not depend on timing.
//
// The table must emit [OnWindowClose] and have tumbling, hopping or calendar windows. Its results pass the internal topic
// <app>-<name>-candidates-repartition. name is the name of the store, which has at most n entries for each open window. The
// compiler infers R, so the result is a *Stream[Window, []KeyValue[K, V]]. Its records have the start of the window as their time.
func (t *WindowedTable[K, V]) Top[R []KeyValue[K, V]](name string, n int, compare func(a, b V) int, opts ...StoreOption) *Stream[Window, R] {
	all := func(K) string { return "" }
	return &Stream[Window, R]{top[R](t.table, name, n, all, compare, func(key WindowedKey[string]) Window { return key.Window }, collect(opts))}
}

// TopBy is [WindowedTable.Top] for each group of keys, such as the most viewed pages of each country.
func (t *WindowedTable[K, V]) TopBy[G any, R []KeyValue[K, V]](name string, n int, group func(K) G, compare func(a, b V) int, opts ...StoreOption) *Stream[WindowedKey[G], R] {
	out := top[R](t.table, name, n, group, compare, func(key WindowedKey[G]) WindowedKey[G] { return key }, collect(opts))
	out.key = windowedSerde(serde.For[G](), t.table.windows.Windows)
	return &Stream[WindowedKey[G], R]{out}
}

// top adds the operators that rank the results of a table, and returns their output, whose keys are those of resultKey.
//
// Each result gets the start of its window as its time, and goes to the partition of its group. An aggregation collects them
// there, in windows that last from that start to the start of the next window. The watermark behind the table is the start of
// its first open window. So each window of the aggregation closes as soon as all tasks have emitted the same window of the table.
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
	if before := s.t.upstream(s.node); slices.ContainsFunc(before, closesWhenIdle) {
		o.idle = new(time.Duration(before[slices.IndexFunc(before, closesWhenIdle)].Windows.IdleMS) * time.Millisecond)
	}
	starts := &windowedFlow{out: candidates, windows: Windows{size: windows.advance, advance: windows.advance, calendar: windows.calendar}}
	step := func(entries []KeyValue[K, V], found bool, r *run.Record[G, KeyValue[K, V]]) ([]KeyValue[K, V], error) {
		if !found {
			entries = nil
		}
		return ranking.Add(entries, r.Value)
	}
	ranked := aggregateByWindow(starts, name, aggregator[G, KeyValue[K, V], []KeyValue[K, V]]{traits: traits{kind: "top", given: true}, serde: ranking.Serde(), step: step}, o).out
	s.t.graph.Nodes[ranked.node].Layout = "" // its rows have a ranking

	op = ranked.stateless(pureStep("map", prop.NewKeys, prop.Updates), true, nil)
	op.node.Optional = true // like the results of all operators with a store
	node := op.add(stateless.Map(inputOf[WindowedKey[G], R](ranked, op.policy), func(r *run.Record[WindowedKey[G], R]) (W, R, error) {
		return resultKey(WindowedKey[G]{Key: r.Key.Key, Window: windows.latestAt(r.Key.Start)}), r.Value, nil
	}))
	s.t.windows[node] = windows
	return results[W, R](ranked, node)
}

// forCandidates returns the options for the repartition of a ranking.
func (o *options) forCandidates() *options {
	c := &options{policy: o.policy}
	if o.formerly != nil {
		c.formerly = new(*o.formerly + "-candidates")
	}
	return c
}

func (t table) checkTop(name string, n int, given bool) {
	top := t.out.t
	top.needs(given, name, "top")
	if n < 1 {
		top.mistake(name, "it keeps the top %d: keep at least 1", n)
	}
	if !t.isFinal() {
		top.mistake(name, "it ranks the results of closed windows: give the aggregation before it the option OnWindowClose")
	}
	if t.windows.kind != timeWindows {
		top.mistake(name, "each key has windows of its own (%v), so keys cannot be compared: use tumbling, hopping or calendar windows", t.windows.Windows)
	}
}
