package topology

import (
	"cmp"
	"fmt"
	"math"
	"reflect"

	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/aggregate"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// Number is a type that [Grouped.Sum] and [Grouped.Mean] can add.
type Number interface {
	~int | ~int8 | ~int16 | ~int32 | ~int64 | ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~float32 | ~float64
}

// Identity returns its argument. Pass it to [Grouped.Sum] and the like if the values are numbers already.
func Identity[V any](v V) V { return v }

// Sum adds up the numbers that f returns for the values of each key. name is the name of the store.
//
//	cups := sales.GroupBy("by-shop", Sale.Shop).Sum("cups", Sale.Cups)
//
// Like [Grouped.Count], it does not need its records in order, and each task adds up its own before the repartition, see [Merger].
// The same is true of Min, Max, Mean, First and Last.
//
// Floating-point numbers are added with at least 128 bits, and only the result is rounded. It does not depend on their order.
// NaN and infinities have the same effect as with the operator +.
//
// Integers never wrap around. If a sum on the way to the result does not fit into N, the record fails, see [OnError]. If the policy
// drops such records, Sum takes its input in order, so that it drops the same ones in each run. In windows that are merged
// from slices (see [Merger]), the result of a window can fail instead.
func (g *Grouped[K, V]) Sum[N Number](name string, f func(V) N, opts ...TableOption) *Table[K, N] {
	if isFloat[N]() {
		return &Table[K, N]{resultsOf[K](aggregateByKey(g.out, name, totalling[K]("sum", f), collect(opts)), sumOf[N], nil)}
	}
	return &Table[K, N]{aggregateByKey(g.out, name, summing[K](f), collect(opts))}
}

// Min keeps the least of what f returns for the values of each key. It compares as the built-in min does, so one NaN makes the
// result NaN. Filter such values out if you want to ignore them.
func (g *Grouped[K, V]) Min[N cmp.Ordered](name string, f func(V) N, opts ...TableOption) *Table[K, N] {
	return &Table[K, N]{aggregateByKey(g.out, name, extreme[K]("min", f), collect(opts))}
}

// Max is [Grouped.Min] for the greatest.
func (g *Grouped[K, V]) Max[N cmp.Ordered](name string, f func(V) N, opts ...TableOption) *Table[K, N] {
	return &Table[K, N]{aggregateByKey(g.out, name, extreme[K]("max", f), collect(opts))}
}

// Mean returns the arithmetic mean of the numbers that f returns for the values of each key. It adds them as [Grouped.Sum] adds
// floating-point numbers, so integers cannot overflow.
func (g *Grouped[K, V]) Mean[N Number](name string, f func(V) N, opts ...TableOption) *Table[K, float64] {
	return &Table[K, float64]{resultsOf[K](aggregateByKey(g.out, name, totalling[K]("mean", f), collect(opts)), aggregate.Total.Mean, nil)}
}

// First keeps the value with the earliest event time of each key, however late it arrives. Of several with that time, it keeps the one
// that a [Grouped.Reduce] would get first. For records of one source partition, that is the one with the lowest offset.
func (g *Grouped[K, V]) First[_ onUse](name string, opts ...TableOption) *Table[K, V] {
	return &Table[K, V]{pickByKey[K, V](g.out, name, "first", collect(opts))}
}

// Last keeps the value with the latest event time of each key. Of several with that time, it keeps the one that a [Grouped.Reduce]
// would get last. For records of one source partition, that is the one with the highest offset.
func (g *Grouped[K, V]) Last[_ onUse](name string, opts ...TableOption) *Table[K, V] {
	return &Table[K, V]{pickByKey[K, V](g.out, name, "last", collect(opts))}
}

// Sum is [Grouped.Sum] for each key and window.
func (g *WindowedGroup[K, V]) Sum[N Number](name string, f func(V) N, opts ...WindowOption) *WindowedTable[K, N] {
	if isFloat[N]() {
		return &WindowedTable[K, N]{g.aggregate(name, totalByWindow[K]("sum", f, sumOf[N]), collect(opts))}
	}
	return &WindowedTable[K, N]{g.aggregate(name, inWindows(summing[K](f)), collect(opts))}
}

// Min is [Grouped.Min] for each key and window.
func (g *WindowedGroup[K, V]) Min[N cmp.Ordered](name string, f func(V) N, opts ...WindowOption) *WindowedTable[K, N] {
	return &WindowedTable[K, N]{g.aggregate(name, inWindows(extreme[K]("min", f)), collect(opts))}
}

// Max is [Grouped.Max] for each key and window.
func (g *WindowedGroup[K, V]) Max[N cmp.Ordered](name string, f func(V) N, opts ...WindowOption) *WindowedTable[K, N] {
	return &WindowedTable[K, N]{g.aggregate(name, inWindows(extreme[K]("max", f)), collect(opts))}
}

// Mean is [Grouped.Mean] for each key and window.
func (g *WindowedGroup[K, V]) Mean[N Number](name string, f func(V) N, opts ...WindowOption) *WindowedTable[K, float64] {
	return &WindowedTable[K, float64]{g.aggregate(name, totalByWindow[K]("mean", f, aggregate.Total.Mean), collect(opts))}
}

// First is [Grouped.First] for each key and window.
func (g *WindowedGroup[K, V]) First[_ onUse](name string, opts ...WindowOption) *WindowedTable[K, V] {
	return &WindowedTable[K, V]{g.aggregate(name, pickByWindow[K, V]("first"), collect(opts))}
}

// Last is [Grouped.Last] for each key and window.
func (g *WindowedGroup[K, V]) Last[_ onUse](name string, opts ...WindowOption) *WindowedTable[K, V] {
	return &WindowedTable[K, V]{g.aggregate(name, pickByWindow[K, V]("last"), collect(opts))}
}

func isFloat[N Number]() bool { return N(1)/2 != 0 }

func sumOf[N Number](t aggregate.Total) N { return N(t.Sum()) }

// combining returns the aggregator that combines what f returns for each value.
//
//go:noinline
func combining[K, V, N any](kind graph.Kind, f func(V) N, combine func(a, b N) (N, error)) aggregator[K, V, N] {
	return aggregator[K, V, N]{
		traits: traits{kind: kind, given: f != nil, ready: true}, serde: serde.For[N](),
		step: func(a N, found bool, r *run.Record[K, V]) (N, error) {
			n := f(r.Value)
			if !found {
				return n, nil
			}
			return combine(a, n)
		},
		merge: func(a, b N, _ *run.Record[K, V]) (N, error) { return combine(a, b) },
	}
}

// summing returns the aggregator for a sum of integers.
//
//go:noinline
func summing[K, V any, N Number](f func(V) N) aggregator[K, V, N] {
	a := combining[K]("sum", f, func(a, b N) (N, error) {
		if sum := a + b; sum < a == (b < 0) {
			return sum, nil
		}
		return a, fmt.Errorf("the sum of %v and %v does not fit into %T: let the function of Sum return a larger type, such as int64 or float64", a, b, a)
	})
	a.failsByOrder = true
	return a
}

// extreme returns the aggregator for the kind "min" or "max".
//
//go:noinline
func extreme[K, V any, N cmp.Ordered](kind graph.Kind, f func(V) N) aggregator[K, V, N] {
	var nan N // NaNs differ in their bits, and min returns whichever it gets first
	if v := reflect.ValueOf(&nan).Elem(); v.CanFloat() {
		v.SetFloat(math.NaN())
	}
	greatest := kind == "max"
	return combining[K](kind, f, func(a, b N) (N, error) {
		switch {
		case a != a || b != b:
			return nan, nil
		case greatest:
			return max(a, b), nil
		}
		return min(a, b), nil
	})
}

//go:noinline
func totalling[K, V any, N Number](kind graph.Kind, f func(V) N) aggregator[K, V, aggregate.Total] {
	return aggregator[K, V, aggregate.Total]{
		traits: traits{kind: kind, given: f != nil, ready: true}, serde: aggregate.TotalSerde{},
		step: func(t aggregate.Total, found bool, r *run.Record[K, V]) (aggregate.Total, error) {
			if !found {
				t = aggregate.Total{}
			}
			switch n := f(r.Value); {
			case isFloat[N]():
				t.AddFloat(float64(n))
			case n < 0:
				t.AddInteger(-uint64(n), true)
			default:
				t.AddInteger(uint64(n), false)
			}
			return t, nil
		},
		merge: func(a, b aggregate.Total, _ *run.Record[K, V]) (aggregate.Total, error) { return a.Plus(b), nil },
	}
}

// picking returns the aggregator for the kind "first" or "last". It applies [ValueSerde] and [Migrate] to the values inside of
// the aggregates, and removes them from the options.
//
//go:noinline
func picking[K, V any](s flow, name string, kind graph.Kind, o *options) aggregator[K, V, aggregate.Timed[V]] {
	values := s.stored(name, o).value.(Serde[V])
	o.serdes = nil
	o.migrations = nil
	a := aggregator[K, V, aggregate.Timed[V]]{traits: traits{kind: kind, given: true, ready: true}, serde: aggregate.TimedSerde[V]{Values: values}}
	a.stepIn, a.merge = aggregate.Pick[K, V](kind == "last")
	return a
}

func timedValue[V any](t aggregate.Timed[V]) V { return t.Value }

//go:noinline
func pickByKey[K, V any](s flow, name string, kind graph.Kind, o *options) table {
	a := picking[K, V](s, name, kind, o)
	return resultsOf[K](aggregateByKey(s, name, a, o), timedValue[V], a.serde.(aggregate.TimedSerde[V]).Values)
}

//go:noinline
func pickByWindow[K, V any](kind graph.Kind) windowedAggregation {
	return func(g *windowedFlow, name string, o *options) table {
		a := picking[K, V](g.out, name, kind, o)
		return resultsOf[WindowedKey[K]](aggregateByWindow(g, name, a, o), timedValue[V], a.serde.(aggregate.TimedSerde[V]).Values)
	}
}

//go:noinline
func totalByWindow[K, V any, N, R Number](kind graph.Kind, f func(V) N, result func(aggregate.Total) R) windowedAggregation {
	return func(g *windowedFlow, name string, o *options) table {
		return resultsOf[WindowedKey[K]](aggregateByWindow(g, name, totalling[K](kind, f), o), result, nil)
	}
}

// resultsOf returns the table that users see of an aggregation whose aggregates have more than the result. values is the serde
// of the results, or nil for the default one.
//
//go:noinline
func resultsOf[K, A, R any](aggregates table, result func(A) R, values run.Format) table {
	t := transformTable(aggregates, "result", true, func(_ K, a A) (R, bool) { return result(a), true }, nil)
	t.out.value = serdeOf[R](values)
	return t
}
