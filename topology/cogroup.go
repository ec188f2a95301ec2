package topology

import (
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// Update changes the aggregate of a [Cogroup] for one record. It is valid during the call that gets it.
type Update[A any] struct{ apply func(A) (A, error) }

// Cogroupable is a group that contributes to a common aggregate. [Into] returns it.
type Cogroupable[K, A any] struct {
	t    *Topology
	name string
	key  Serde[K]
	node int
}

// Into declares how the values of a group change an aggregate that [Cogroup] shares with other
// groups. f has the same duties as in [Aggregate].
func Into[K, V, A any](g *Grouped[K, V], f func(A, V) A) Cogroupable[K, A] {
	return IntoRecord(g, ofAggregate[K](f))
}

// IntoRecord is [Into] for a function of the record that can fail.
func IntoRecord[K, V, A any](g *Grouped[K, V], f func(A, *Record[K, V]) (A, error)) Cogroupable[K, A] {
	s := g.stream
	name := s.t.defaultName(flowOf(s).name() + ".into")
	if f == nil {
		s.t.mistake(name, "the function of this into is nil")
	}
	node := s.t.add(graph.Node{Name: name, Kind: "into", ByKey: true, Inputs: []int{s.node}},
		run.Code{Compile: run.Into(func(current **Record[K, V]) Update[A] {
			return Update[A]{func(a A) (A, error) { return f(a, *current) }}
		})})
	return Cogroupable[K, A]{s.t, name, s.key, node}
}

// Cogroup groups streams with different types of values by the same key. [AggregateCogroup] combines them into
// one aggregate for each key, or for each key and window. The topics of all streams must have the same number
// of partitions, which the app checks at its start.
//
//	carts := topology.Cogroup(topology.Into(added, Cart.Add), topology.Into(removed, Cart.Remove))
//	table := topology.AggregateCogroup("carts", carts, serde.JSON[Cart]())
func Cogroup[K, A any](first Cogroupable[K, A], others ...Cogroupable[K, A]) *Grouped[K, Update[A]] {
	t := first.t
	n := graph.Node{Name: t.defaultName(first.name + ".cogroup"), Kind: "cogroup", ByKey: true, Inputs: []int{first.node}}
	for _, other := range others {
		if other.t != t {
			t.mistake(n.Name, "it groups with %q of another topology: declare both in one", other.name)
			continue
		}
		n.Inputs = append(n.Inputs, other.node)
	}
	node := t.add(n, run.Code{Compile: run.Forward[K, Update[A]]()})
	return &Grouped[K, Update[A]]{&Stream[K, Update[A]]{t: t, node: node, key: first.key}}
}

// AggregateCogroup combines the records of all groups of a [Cogroup] into one aggregate, in the order in which
// they arrive. Otherwise it works like [Aggregate].
func AggregateCogroup[R, K, A any](name string, g Grouping[R, K, Update[A]], value Serde[A], opts ...AggregateOption) *Table[R, A] {
	return AggregateRecord(name, g, value, func(a A, r *Record[K, Update[A]]) (A, error) { return r.Value.apply(a) }, opts...)
}
