package topology

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/stateless"
	"github.com/leatlog/leat/topology/internal/run"
)

// Repartition sends the stream through the internal topic <app>-<name>-repartition, so that records with the same key
// end up in the same partition. If you change a stream's keys, call Repartition before any operator that works by
// key, such as a join or ToTable. [Stream.GroupBy] repartitions automatically.
func (s *Stream[K, V]) Repartition[_ onUse](name string, opts ...RepartitionOption) *Stream[K, V] {
	op, out := s.out.regroup(graph.Node{Name: name, Kind: graph.Repartition, Properties: graph.Repartitions, Topic: name}, collect(opts).forTopic())
	return &Stream[K, V]{addRegroup[K, V](op, out, nil)}
}

// grouping holds the properties of an operator that re-keys records for downstream operators.
var grouping = prop.Pure(prop.Grouping, prop.NewKeys, prop.Records)

// regroup returns a repartition or grouping operator that reads s. The returned flow carries the serdes for the
// internal topic, which default to those of s.
func (s flow) regroup(n graph.Node, o *options) (*operator, flow) {
	if o.partitions < 0 {
		s.t.mistake(n.Name, "Partitions is %d: it must be at least 1", o.partitions)
	}
	n.Durable = true
	n.Partitions = o.partitions
	op := s.reader(n, o)
	s.t.setFormerName(&op.node, o.formerly)
	s.t.setVersion(&op.node, o)
	s = s.stored(n.Name, o)
	op.node.Types = s.types()
	if !n.ChangesKey() {
		s.t.checkWindowsFit(n.Name, s.node, s.key)
	}
	return op, s
}

// addRegroup adds an operator created by [flow.regroup] to the topology, and returns its output.
//
//go:noinline
func addRegroup[K, V any](op *operator, out flow, compile run.Compile) flow {
	return out.at(op.addWithTopic(compile, anyInputOf[K, V](&out)))
}

// addWithTopic adds an operator whose results go through an internal topic, and returns its node.
func (op *operator) addWithTopic(compile run.Compile, records *run.AnyInput) int {
	records.Policy = op.policy
	return op.addCode(run.Code{Compile: compile, Topic: run.NewTopic(records)})
}

// Grouped is a stream that has been grouped by key and is ready to be aggregated. Create one with [Stream.GroupBy] or
// [Stream.GroupByKey].
type Grouped[K, V any] struct{ out flow }

// GroupBy groups the stream by the key that f returns for each value. It sends the records through the internal topic
// <app>-<name>-repartition. If a record's value or new key is null, the record is dropped and counted.
//
//	byPage := views.GroupBy("by-page", View.Page)
func (s *Stream[K, V]) GroupBy[K2 any](name string, f func(V) K2, opts ...RepartitionOption) *Grouped[K2, V] {
	s.out.t.needs(f != nil, name, graph.GroupBy)
	op, out := results[K2, V](s.out, s.out.node).regroup(graph.Node{Name: name, Kind: graph.GroupBy, Properties: grouping, KeepsValues: true}, collect(opts).forTopic())
	return &Grouped[K2, V]{addRegroup[K2, V](op, out, stateless.GroupBy(inputOf[K, V](s.out, op.policy), f))}
}

// GroupByKey groups the stream by its existing keys, without an internal topic. Records with a null key or value are
// dropped and counted. If an upstream operator has changed the keys, call [Stream.Repartition] first.
func (s *Stream[K, V]) GroupByKey[_ onUse]() *Grouped[K, V] {
	return &Grouped[K, V]{groupByKey[K, V](s.out)}
}

//go:noinline
func groupByKey[K, V any](s flow) flow {
	n := keepingValues(pureStep(graph.GroupByKey, prop.SameKeys, prop.Records))
	n.IgnoresValues = true
	return s.at(s.t.forward(s.node, string(n.Kind), n, stateless.GroupByKey(inputOf[K, V](s, plan.Policy{}))))
}

// WindowedGroup is a stream that has been grouped by key and event-time window, and is ready to be aggregated. Create
// one with [Grouped.Window].
type WindowedGroup[K, V any] struct{ windowedFlow }

// windowedFlow is a [WindowedGroup] without its type parameters.
type windowedFlow struct {
	out     flow
	windows Windows
	// aggregations lists the nodes that aggregate the group.
	aggregations []int
	// isLateRead is set once the program reads the late records. All aggregations have the same windows, so that covers them all.
	isLateRead bool
}

// Window divides each key's records into event-time windows:
//
//	perMinute := hits.GroupByKey().Window(topology.Tumbling(time.Minute).Grace(10 * time.Second))
func (g *Grouped[K, V]) Window[_ onUse](w Windows) *WindowedGroup[K, V] {
	return &WindowedGroup[K, V]{*g.out.inWindows(w)}
}

// inWindows divides the records into windows, and gives those the default grace period unless the program has chosen one.
func (s flow) inWindows(w Windows) *windowedFlow {
	w.grace = w.grace.orDefaultFor(s)
	return &windowedFlow{out: s, windows: w}
}

// Late returns the records that the group's aggregation drops because their windows have closed. They are still
// counted as dropped. With hopping windows, a record is late only if all of its windows have closed.
//
// Add the aggregation before you call Late. If the group has several aggregations, Late refers to the first one.
//
//	minutes := hits.GroupByKey().Window(topology.Tumbling(time.Minute))
//	minutes.Count("hits-per-minute").To(counts)
//	minutes.Late().To(lateHits)
func (g *WindowedGroup[K, V]) Late[_ onUse]() *Stream[K, V] {
	if len(g.aggregations) == 0 {
		g.out.t.mistake(g.out.name(), "Late is called before the group is aggregated: call Count, Reduce or Aggregate first")
		return &Stream[K, V]{g.out}
	}
	g.isLateRead = true
	for _, n := range g.out.t.graph.At(g.aggregations) {
		n.AllowsLate = true
	}
	return &Stream[K, V]{sideOutput[K, V](g.out, g.aggregations[0], "late", prop.LateOutput)}
}
