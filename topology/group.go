package topology

import (
	"reflect"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/stateless"
	"github.com/leatlog/leat/topology/internal/run"
)

// Repartition writes the stream to the internal topic <app>-<name>-repartition and reads it from there, so that all records
// of a key are in the same partition. Operators that work by key, such as joins and tables, need it behind an operator that
// has changed the keys. [Stream.GroupBy] includes it.
func (s *Stream[K, V]) Repartition[_ onUse](name string, opts ...RepartitionOption) *Stream[K, V] {
	op, out := s.out.regroup(graph.Node{Name: name, Kind: graph.Repartition, Properties: graph.Repartitions, Topic: name}, collect(opts))
	return &Stream[K, V]{addRegroup[K, V](op, out, nil)}
}

// grouping has the properties of an operator that sets the keys for the operators behind it.
var grouping = prop.Pure(prop.Grouping, prop.NewKeys, prop.Records)

// regroup returns an operator that writes records to an internal topic, or behind which the compiler inserts such an operator.
// s has the node that it reads, and the default serdes of the topic. The returned flow has the chosen ones.
func (s flow) regroup(n graph.Node, o *options) (*operator, flow) {
	if o.partitions < 0 {
		s.t.mistake(n.Name, "Partitions is %d: it must be at least 1", o.partitions)
	}
	policy := s.t.policyOf(n.Name, o)
	n.Durable = true
	n.Inputs = []int{s.node}
	n.Partitions = o.partitions
	n.DeadLetter = policy.DeadLetter
	s.t.setFormerName(&n, o)
	s.t.setVersion(&n, o)
	s = s.stored(n.Name, o)
	n.Types = s.types()
	if !n.ChangesKey() {
		s.t.checkWindowsFit(n.Name, s.node, s.key)
	}
	return &operator{s.t, n, policy}, s
}

// addRegroup adds an operator of [flow.regroup], and returns its output.
//
//go:noinline
func addRegroup[K, V any](op *operator, out flow, compile run.Compile) flow {
	out.node = op.addCode(run.Code{Compile: compile, Topic: run.NewTopic(inputOf[K, V](out, op.policy), nil)})
	op.t.keyTypes[out.node] = reflect.TypeFor[K]()
	return out
}

// Grouped is a stream whose records are grouped by their keys, ready to be aggregated.
type Grouped[K, V any] struct{ out flow }

// GroupBy groups the stream by the key that f returns for each value. The records pass the internal topic
// <app>-<name>-repartition. Records without a value or a new key are dropped and counted.
//
//	byPage := views.GroupBy("by-page", View.Page)
func (s *Stream[K, V]) GroupBy[K2 any](name string, f func(V) K2, opts ...RepartitionOption) *Grouped[K2, V] {
	s.out.t.needs(f != nil, name, graph.GroupBy)
	op, out := results[K2, V](s.out, s.out.node).regroup(graph.Node{Name: name, Kind: graph.GroupBy, Properties: grouping, KeepsValues: true}, collect(opts))
	return &Grouped[K2, V]{addRegroup[K2, V](op, out, stateless.GroupBy(inputOf[K, V](s.out, op.policy), f))}
}

// GroupByKey groups the stream by the keys that it has, which needs no internal topic. Records without a key or value are
// dropped and counted. If an operator before it has changed the keys, use [Stream.Repartition] first.
func (s *Stream[K, V]) GroupByKey[_ onUse]() *Grouped[K, V] {
	return &Grouped[K, V]{groupByKey[K, V](s.out)}
}

//go:noinline
func groupByKey[K, V any](s flow) flow {
	n := keepingValues(pureStep(graph.GroupByKey, prop.SameKeys, prop.Records))
	n.IgnoresValues = true
	return s.at(s.t.forward(s.node, string(n.Kind), n, stateless.GroupByKey(inputOf[K, V](s, run.Policy{}))))
}

// WindowedGroup is a stream whose records are grouped by their keys and by windows of event time, ready to be aggregated.
type WindowedGroup[K, V any] struct{ windowedFlow }

// windowedFlow is a [WindowedGroup] without its type parameters.
type windowedFlow struct {
	out     flow
	windows Windows
	// aggregations has the nodes that aggregate the group.
	aggregations []int
}

// Window groups the records of each key by windows of event time:
//
//	perMinute := hits.GroupByKey().Window(topology.Tumbling(time.Minute).Grace(10 * time.Second))
func (g *Grouped[K, V]) Window[_ onUse](w Windows) *WindowedGroup[K, V] {
	return &WindowedGroup[K, V]{windowedFlow{out: g.out, windows: w}}
}

// Late returns the records that the aggregation of this group drops because their windows are closed. They still count as
// dropped. With hopping windows, a record is late if all of its windows are closed. Add the aggregation first. If the group
// has several, the first one decides.
//
//	minutes := hits.GroupByKey().Window(topology.Tumbling(time.Minute))
//	minutes.Count("hits-per-minute").To(counts)
//	minutes.Late().To(lateHits)
func (g *WindowedGroup[K, V]) Late() *Stream[K, V] {
	if len(g.aggregations) == 0 {
		g.out.t.mistake(g.out.name(), "Late is called before the group is aggregated: call Count, Reduce or Aggregate first")
		return &Stream[K, V]{g.out}
	}
	return &Stream[K, V]{sideOutput[K, V](g.out, g.aggregations[0], "late", prop.LateOutput)}
}
