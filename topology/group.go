package topology

import (
	"reflect"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// Repartition writes the stream to the internal topic <app>-<name>-repartition and reads it from there, so
// that all records of a key are in the same partition. [GroupBy] and [Stream.GroupByKey] do this by
// themselves if necessary. Use an explicit repartition to share one topic among several operators.
func (s *Stream[K, V]) Repartition(name string, opts ...RepartitionOption) *Stream[K, V] {
	return addGroup(flowOf(s).repartition(name, opts), nil, s.key, s.value)
}

func (s *flow) repartition(name string, opts []RepartitionOption) *operator {
	n := graph.Node{Name: name, Kind: graph.Repartition, Durable: true, Topic: name, Inputs: []int{s.node}, Unwritable: s.unwritable()}
	o := collect(opts)
	return s.t.group(n, o, s.t.policyOf(name, o))
}

// group returns an operator that writes its records to a topic, or behind which the compiler can insert such an operator.
func (t *Topology) group(n graph.Node, o *options, policy run.Policy) *operator {
	if o.partitions < 0 {
		t.mistake(n.Name, "Partitions is %d: it must be at least 1", o.partitions)
	}
	n.Partitions, n.DeadLetter = o.partitions, policy.DeadLetter
	t.setFormerName(&n, o)
	return &operator{t, n, policy}
}

// addGroup adds an operator of [Topology.group], and returns the stream of its results.
func addGroup[K, V any](op *operator, compile run.Compile, key Serde[K], value Serde[V]) *Stream[K, V] {
	s := &Stream[K, V]{t: op.t, key: key, value: value}
	s.node = op.addCode(run.Code{Compile: compile, Topic: run.NewTopic(inputOf(s, op.policy), nil)})
	return s
}

// Grouping is the input of [Count], [Reduce] and [Aggregate]: a [Grouped] by key, or a [WindowedGroup] by key
// and window. R is the type of the keys of the results.
type Grouping[R, K, V any] interface {
	grouped() (*Grouped[K, V], *Windows)
	resultSerde() Serde[R]
	result(key K, window Window) R
	// closesAt returns the event time at which the window of a result closes.
	closesAt(R) int64
}

// Grouped is a stream that is grouped by its keys.
type Grouped[K, V any] struct{ stream *Stream[K, V] }

// GroupBy groups the stream by the key that f returns for each value. Records without a value or a new key are
// dropped and counted. They pass the internal topic <app>-<name>-repartition, so the stream needs a serde for
// its values.
func GroupBy[K, V, K2 any](name string, s *Stream[K, V], key Serde[K2], f func(V) K2, opts ...RepartitionOption) *Grouped[K2, V] {
	return GroupByRecord(name, s, key, ofValue[K](f), opts...)
}

// GroupByRecord is [GroupBy] for a function of the record that can fail.
func GroupByRecord[K, V, K2 any](name string, s *Stream[K, V], key Serde[K2], f func(*Record[K, V]) (K2, error), opts ...RepartitionOption) *Grouped[K2, V] {
	o := collect(opts)
	if f == nil {
		s.t.mistake(name, "the function of this %s is nil", graph.GroupBy)
	}
	if key == nil {
		s.t.mistake(name, "the serde of the new key is nil: give it one for %s", reflect.TypeFor[K2]())
	}
	n := graph.Node{Name: name, Kind: graph.GroupBy, Durable: true, ChangesKey: true, Inputs: []int{s.node}, Unwritable: lossy(key, s.value)}
	if s.value == nil {
		n.Unwritable = flowOf(s).unwritable()
	}
	policy := s.t.policyOf(name, o)
	return &Grouped[K2, V]{addGroup(s.t.group(n, o, policy), run.GroupBy(inputOf(s, policy), f), key, s.value)}
}

// GroupByKey groups the stream by its keys. Records without a key or value are dropped and counted. If an
// operator before it changed the keys, the records pass an internal topic, and you must name the grouping with
// [Named].
func (s *Stream[K, V]) GroupByKey(opts ...GroupOption) *Grouped[K, V] {
	op := flowOf(s).groupByKey(opts)
	return &Grouped[K, V]{addGroup(op, run.GroupByKey(inputOf(s, op.policy)), s.key, s.value)}
}

func (s *flow) groupByKey(opts []GroupOption) *operator {
	o := collect(opts)
	name := o.nameOr(s.t, s.name()+"."+string(graph.GroupByKey))
	if o.formerly != nil && o.name == "" {
		s.t.mistake(name, "Formerly(%q) is for a grouping with a name: Named(\"...\")", *o.formerly)
	}
	n := graph.Node{Name: name, Kind: graph.GroupByKey, Durable: o.name != "", Inputs: []int{s.node}, Unwritable: s.unwritable()}
	return s.t.group(n, o, s.t.policyOf(name, o))
}

func (g *Grouped[K, V]) grouped() (*Grouped[K, V], *Windows) { return g, nil }
func (g *Grouped[K, V]) resultSerde() Serde[K]               { return g.stream.key }
func (g *Grouped[K, V]) result(key K, _ Window) K            { return key }
func (g *Grouped[K, V]) closesAt(K) int64                    { return 0 }

// WindowedGroup is a stream that is grouped by its keys and by windows of event time.
type WindowedGroup[K, V any] struct {
	group   *Grouped[K, V]
	windows Windows
}

// Window groups the records of each key by windows of event time:
//
//	perMinute := hits.GroupByKey().Window(topology.Tumbling(time.Minute).Grace(10 * time.Second))
func (g *Grouped[K, V]) Window(w Windows) *WindowedGroup[K, V] { return &WindowedGroup[K, V]{g, w} }

func (g *WindowedGroup[K, V]) grouped() (*Grouped[K, V], *Windows) { return g.group, &g.windows }

func (g *WindowedGroup[K, V]) result(key K, window Window) WindowedKey[K] {
	return WindowedKey[K]{Key: key, Window: window}
}

func (g *WindowedGroup[K, V]) closesAt(key WindowedKey[K]) int64 {
	return g.windows.closesAt(key.Window)
}

func (g *WindowedGroup[K, V]) resultSerde() Serde[WindowedKey[K]] {
	switch {
	case g.group.stream.key == nil:
		return nil
	case g.windows.calendar != nil:
		return plan.CalendarKeys(g.group.stream.key, g.windows.calendar)
	case g.windows.kind == sessionWindows:
		return serde.Session(g.group.stream.key)
	}
	return serde.Windowed(g.group.stream.key, g.windows.size)
}

// Late returns the records that an aggregation drops because their windows are closed. They still count as
// dropped. With hopping windows, a record is late if all of its windows are closed. table must be an
// aggregation of group:
//
//	windows := hits.GroupByKey().Window(topology.Tumbling(time.Minute))
//	counts := topology.Count("hits-per-minute", windows)
//	topology.To(topology.Late(windows, counts), lateHits)
func Late[K, V, A any](group *WindowedGroup[K, V], table *Table[WindowedKey[K], A]) *Stream[K, V] {
	s := group.group.stream
	n := table.t.graph.Nodes[table.node]
	if s.t != table.t || len(n.Inputs) == 0 || n.Inputs[0] != s.node {
		table.t.mistake(n.Name, "Late has a group that it does not aggregate: use the group and the table that Count, Reduce or Aggregate made of it")
	}
	return sideOutput(table.t, table.node, run.KindLate, s.key, s.value)
}
