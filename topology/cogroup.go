package topology

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/operator/stateless"
	"github.com/leatlog/leat/topology/internal/run"
)

// Cogrouped combines several grouped streams, which may have different value types, into one aggregate of type A per
// key. Their topics must all have the same number of partitions, which the app checks at startup.
//
//	carts := added.GroupByKey().Cogroup(Cart.Add).
//		Cogroup(removed.GroupByKey(), Cart.Remove).
//		Aggregate("carts")
type Cogrouped[K, A any] struct {
	// parts holds one flow of update[A] values per input.
	parts []flow
}

// update applies one record to an aggregate. The receiving operator must not retain it.
type update[A any] struct{ apply func(A) A }

// Cogroup returns a [Cogrouped] with g as its first input. f adds a value to the aggregate, as in [Grouped.Aggregate].
func (g *Grouped[K, V]) Cogroup[A any](f func(A, V) A) *Cogrouped[K, A] {
	return new(Cogrouped[K, A]).Cogroup(g, f)
}

// Cogroup adds g as another input. f adds one of g's values to the aggregate.
func (c *Cogrouped[K, A]) Cogroup[V any](g *Grouped[K, V], f func(A, V) A) *Cogrouped[K, A] {
	op := g.out.pure("into", prop.ByKey, prop.OneEach, f != nil, nil)
	encodable[K, V](g.out)
	node := op.add(stateless.Into(inputOf[K, V](g.out, plan.Policy{}), func(current **run.Record[K, V]) update[A] {
		return update[A]{func(a A) A { return f(a, (*current).Value) }}
	}))
	return &Cogrouped[K, A]{append(c.parts[:len(c.parts):len(c.parts)], flow{t: g.out.t, node: node, key: g.out.key})}
}

// merged returns the updates of all groups.
func (c *Cogrouped[K, A]) merged() flow {
	first := c.parts[0]
	n := pureStep("cogroup", prop.ByKey, prop.Records)
	n.Name = first.t.defaultName(first.name() + ".cogroup")
	for _, part := range c.parts {
		first.also(part, &n)
	}
	return first.at(first.t.add(n, run.Code{Compile: run.Forward[K, update[A]]()}))
}

func applyUpdate[K, A any](a A, r *Record[K, update[A]]) (A, error) { return r.Value.apply(a), nil }

// Aggregate folds the records from all inputs into one aggregate per key, in time order. It follows the rules of
// [Grouped.Aggregate], but takes no [Merger].
func (c *Cogrouped[K, A]) Aggregate[_ onUse](name string, opts ...TableOption) *Table[K, A] {
	s := c.merged()
	o := collect(opts)
	s.t.refuseMerger(name, o)
	return newTable[K, A](aggregateByKey(s, name, aggregating(s, applyUpdate[K, A]), o))
}

// AggregateIn folds the records from all inputs into one aggregate per key and window. Session windows require a
// [Merger].
func (c *Cogrouped[K, A]) AggregateIn[_ onUse](name string, w Windows, opts ...WindowOption) *WindowedTable[K, A] {
	g := c.merged().inWindows(w)
	return newWindowedTable[K, A](g.aggregate(name, inWindows(aggregating(g.out, applyUpdate[K, A])), collect(opts)))
}
