package topology

import (
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/join"
	"github.com/leatlog/leat/topology/internal/operator/stateless"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// Join combines the results that two tables have for the same key and window. It emits each result once, when the window
// has closed in both tables, with the window's start as its timestamp. A window that only one table has gets no result,
// so use [WindowedTable.LeftJoin] if, for example, a minute may have no errors:
//
//	rates := requests.LeftJoin("error-rates", errors, errorRate)
//
// Both tables must use [OnWindowClose], and have the same tumbling, hopping or calendar windows. Their grace periods may
// differ. If both use [WallClock], so does the join. Their topics must have the same number of partitions,
// which the app checks at startup.
//
// The results wait for each other in a store with the given name. f runs when a window closes, and again for each query.
// It must not retain or modify its arguments. A join of hopping windows can't be queried.
func (t *WindowedTable[K, V]) Join[B, R any](name string, other *WindowedTable[K, B], f func(V, B) R, opts ...StoreOption) *WindowedTable[K, R] {
	return joinWindows[K](name, "join-windows", t.table, other.table, f != nil, func(_ WindowedKey[K], p join.WindowPair[V, B]) (result R, found bool) {
		if !p.HasA || !p.HasB {
			return result, false
		}
		return f(p.A, p.B), true
	}, collect(opts))
}

// LeftJoin is like [WindowedTable.Join], but produces a result for every key and window in t. If the other table has no
// result for them, f receives a zero b, and found is false.
func (t *WindowedTable[K, V]) LeftJoin[B, R any](name string, other *WindowedTable[K, B], f func(v V, b B, found bool) R, opts ...StoreOption) *WindowedTable[K, R] {
	return joinWindows[K](name, "left-join-windows", t.table, other.table, f != nil, func(_ WindowedKey[K], p join.WindowPair[V, B]) (result R, found bool) {
		if !p.HasA {
			return result, false
		}
		return f(p.A, p.B, p.HasB), true
	}, collect(opts))
}

// OuterJoin is like [WindowedTable.Join], but produces a result for every key and window in either table. hasV and hasB
// report which values are present.
func (t *WindowedTable[K, V]) OuterJoin[B, R any](name string, other *WindowedTable[K, B], f func(v V, hasV bool, b B, hasB bool) R, opts ...StoreOption) *WindowedTable[K, R] {
	return joinWindows[K](name, "outer-join-windows", t.table, other.table, f != nil, func(_ WindowedKey[K], p join.WindowPair[V, B]) (R, bool) {
		return f(p.A, p.HasA, p.B, p.HasB), p.HasA || p.HasB
	}, collect(opts))
}

// joinWindows adds the operators that join two windowed tables.
//
// As in [top], each result is stamped with its window's start, and a second aggregation collects the results in windows
// that run from one start to the next. Such a window closes as soon as both tables have emitted theirs. The join's kind
// and function only map the collected pairs.
//
//go:noinline
func joinWindows[K, A, B, R any](name string, kind graph.Kind, a, b table, given bool, f func(WindowedKey[K], join.WindowPair[A, B]) (R, bool), o *options) *WindowedTable[K, R] {
	type pair = join.WindowPair[A, B]
	t := a.out.t
	key := a.windows.key
	first, second := a.out.value, b.out.value
	t.needs(given, name, kind)
	t.settleSerdes(name, o, &key, &first, &second)
	if !a.canJoinWindows(name, b) {
		b = a // go on with a valid node, so that the rest of the topology is checked too
		b.out.value = second
	}
	inFlight := join.WindowPairSerde[A, B]{A: stores.Untagged(first).(Serde[A]), B: stores.Untagged(second).(Serde[B])}
	halves := [2]flow{
		halfOfPairs(a, "first-of-pair", inFlight, func(key K, value A) (K, pair) { return key, pair{A: value, HasA: true} }),
		halfOfPairs(b, "second-of-pair", inFlight, func(key K, value B) (K, pair) { return key, pair{B: value, HasB: true} }),
	}
	starts, storeOptions := a.windowsOfPairs(name, b, halves, run.Forward[K, pair](), o)
	pairs := aggregateByWindow(starts, name, aggregator[K, pair, pair]{
		traits: traits{kind: "pair-windows", given: true}, step: join.AddToPair[K, A, B],
		serde: join.WindowPairSerde[A, B]{A: first.(Serde[A]), B: second.(Serde[B])},
	}, storeOptions)
	w := a.windows.Windows
	pairs = pairs.inWindowsOfInputs(w, windowedSerde(key.(Serde[K]), w), stateless.Resize[K, pair](w.size.Milliseconds()), storeOptions)

	var opts []Option
	if o.policy != nil {
		opts = append(opts, OnError(*o.policy))
	}
	joined := transformTable(pairs, kind, true, f, opts)
	joined.out.value = serdeOf[R](a.out.value)
	return newWindowedTable[K, R](joined)
}

// halfOfPairs returns a table's results as records at their windows' starts, with values that f has converted to pairs.
//
//go:noinline
func halfOfPairs[K, V, P any](t table, kind graph.Kind, pairs Serde[P], f func(K, V) (K, P)) flow {
	op := t.out.pure(kind, prop.SameKeys, prop.WindowUpdates, true, nil)
	half := flow{t.out.t, op.add(stateless.ByWindow(inputOf[WindowedKey[K], V](t.out, op.policy), f)), t.windows.key, pairs}
	encodable[K, P](half)
	return half
}

// canJoinWindows reports the mistakes in a join of t with other. It returns false if other belongs to another topology.
func (t table) canJoinWindows(name string, other table) bool {
	top := t.out.t
	if !t.out.also(other.out, &graph.Node{Name: name}) {
		return false
	}
	for _, side := range []table{t, other} {
		if !side.isFinal() {
			top.mistake(name, "it joins the results of closed windows, but %q emits updates: pass OnWindowClose to the aggregation", side.out.name())
		}
	}
	switch first, second := t.windows.Grace(0), other.windows.Grace(0); {
	case first.String() != second.String():
		top.mistake(name, "%q and %q have different windows (%v, and %v): aggregate both in the same windows, for example with RepeatIn",
			t.out.name(), other.out.name(), t.windows.Windows, other.windows.Windows)
	case first.kind != timeWindows:
		top.mistake(name, "the bounds of its windows (%v) depend on each table's records, so they wouldn't match: use tumbling, hopping or calendar windows",
			t.windows.Windows)
	}
	return true
}

// windowsOfPairs merges the halves of the pairs. It returns them in windows that run from one of t's window starts to the
// next, and the options for aggregating them.
func (t table) windowsOfPairs(name string, other table, halves [2]flow, forward run.Compile, given *options) (*windowedFlow, *options) {
	top := t.out.t
	n := pureStep("cogroup", prop.ByKey, prop.Records)
	n.Name = top.defaultName(name + ".halves")
	n.Inputs = []int{halves[0].node, halves[1].node}
	merged := halves[0].at(top.add(n, run.Code{Compile: forward}))

	o := *given
	o.serdes = nil
	o.migrations = nil
	o.onClose = true
	first, second := &t.windows.origin.options, &other.windows.origin.options
	o.discardsClosed = first.discardsClosed || second.discardsClosed
	if first.idle != nil && second.idle != nil {
		// After one table's result has arrived, the table with the longer grace period may still accept its first record.
		extraGrace := (t.windows.grace.length - other.windows.grace.length).Abs()
		o.idle = new(max(*first.idle, *second.idle) + extraGrace)
	}
	w := t.windows.Windows
	return &windowedFlow{out: merged, windows: Windows{size: w.advance, advance: w.advance, calendar: w.calendar}}, &o
}

// inWindowsOfInputs completes the table of pairs, and returns it with the joined tables' windows w. These differ from its own
// if they overlap. resize converts the keys, and keys is the serde for its results.
func (t table) inWindowsOfInputs(w Windows, keys run.Format, resize run.Compile, o *options) table {
	top := t.out.t
	store := top.graph.Nodes[t.out.node]
	store.Layout = "" // the rows hold pairs rather than plain values
	// The store's windows don't tell a deploy if the results' windows become longer, but this serde does.
	store.Types = append(store.Types, stores.KeyType("keys of the results", keys))
	t.windows.origin = windowedOrigin{options: *o, results: t.out.node}
	if w.size == w.advance {
		return t
	}
	node := top.forward(t.out.node, "windows", pureStep("resize-windows", prop.SameKeys, prop.MappedRows), resize)
	top.windows[node] = w
	return table{out: flow{top, node, keys, t.out.value}, windows: &tableWindows{Windows: w, key: t.windows.key, origin: t.windows.origin}}
}
