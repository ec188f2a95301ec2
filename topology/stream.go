package topology

import (
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/stateless"
	"github.com/leatlog/leat/topology/internal/run"
)

// Stream is a stream of records. Each record is an event of its own. Any number of operators can read
// a stream.
type Stream[K, V any] struct{ out flow }

// To writes the stream to a topic. It chooses the partition of a key like Kafka's Java client.
func (s *Stream[K, V]) To(topic Topic[K, V], opts ...Option) { writeTo(s.out, &topic, opts) }

//go:noinline
func writeTo[K, V any](s flow, topic *Topic[K, V], opts []Option) {
	op := s.sink(topic.Name, opts)
	op.node.Handover = !topic.noHandover
	s.t.checkWindowsFit(op.node.Name, s.node, topic.Key)
	declareTopic(s.t, op.node.Name, topic)
	s.t.declareSchemas(op.node.Name, topic.Name, topic.Key, topic.Value, true)
	op.addCode(run.Code{Topic: run.NewWrittenTopic(run.Input[K, V]{Policy: op.policy, Key: topic.Key, Value: topic.Value})})
}

func (s flow) sink(topic string, opts []Option) *operator {
	o := collect(opts)
	name := o.nameOr(s.t, s.name()+".to."+topic)
	s.t.refuseAnyOrder(name, o)
	policy := s.t.policyOf(name, o)
	n := graph.Node{Name: name, Kind: graph.Sink, Properties: prop.Pure(prop.Sink, prop.SameKeys, prop.OneEach), Topic: topic}
	n.Inputs = []int{s.node}
	n.DeadLetter = policy.DeadLetter
	s.t.setVersion(&n, o)
	return &operator{s.t, n, policy}
}

var (
	filterNode = pureStep("filter", prop.SameKeys, prop.Subset)
	peekNode   = graph.Node{Kind: "peek", Properties: prop.Properties{
		Role: prop.Step, Keys: prop.SameKeys, Emits: prop.OneEach, Order: prop.AnyOrder, State: prop.Stateless, Past: prop.NoPast,
		Holds: prop.HoldsNothing, Time: prop.Timeless, Clock: prop.NoClock, Calls: prop.ForEffects,
	}}
)

// keepingValues returns a node with graph.Node.KeepsValues.
func keepingValues(n graph.Node) graph.Node {
	n.KeepsValues = true
	return n
}

// Filter keeps the records whose value f accepts.
func (s *Stream[K, V]) Filter(f func(V) bool, opts ...Option) *Stream[K, V] {
	return filterStream(s, keepingValues(filterNode), f != nil, func(r *Record[K, V]) (bool, error) { return f(r.Value), nil }, opts)
}

// FilterRecord is [Stream.Filter] for a function of the record that can fail.
func (s *Stream[K, V]) FilterRecord(f func(*Record[K, V]) (bool, error), opts ...Option) *Stream[K, V] {
	return filterStream(s, filterNode, f != nil, f, opts)
}

// Peek calls f for every value and passes the record on unchanged. After a failure, a record can be processed
// again, so f can see a value several times.
func (s *Stream[K, V]) Peek(f func(V), opts ...Option) *Stream[K, V] {
	return filterStream(s, peekNode, f != nil, func(r *Record[K, V]) (bool, error) { f(r.Value); return true, nil }, opts)
}

// PeekRecord is [Stream.Peek] for a function of the record that can fail.
func (s *Stream[K, V]) PeekRecord(f func(*Record[K, V]) error, opts ...Option) *Stream[K, V] {
	return filterStream(s, peekNode, f != nil, func(r *Record[K, V]) (bool, error) { return true, f(r) }, opts)
}

//go:noinline
//go:noinline
func filterStream[K, V any](s *Stream[K, V], n graph.Node, given bool, f func(*Record[K, V]) (bool, error), opts []Option) *Stream[K, V] {
	op := s.out.stateless(n, given, opts)
	return &Stream[K, V]{s.out.at(op.add(stateless.Filter(inputOf[K, V](s.out, op.policy), innerFunc(f))))}
}

// InOrder sorts the stream by time for operators that would not need that, such as [Stream.To] and [Stream.Peek]. It also applies
// behind later repartitions. Use it if the readers of a topic or a sink expect the records of a key in order, although they come
// from several partitions:
//
//	payments.SelectKey(Payment.Receiver).Repartition("by-receiver").InOrder().To(credits)
//
// The stream then waits for its slowest partition, see docs/concepts/time.md. Functions with state get their records in order
// without it.
func (s *Stream[K, V]) InOrder[_ onUse]() *Stream[K, V] {
	op := s.out.stateless(keepingValues(pureStep("in-order", prop.SameKeys, prop.Records)), true, nil)
	op.node.Order = prop.TimeOrder
	op.node.Sorts = true
	encodable[K, V](s.out)
	return &Stream[K, V]{s.out.at(op.add(run.Forward[K, V]()))}
}

// Merge returns a stream with the records of all streams. An ordered operator behind it gets them in the order of
// time.
func (s *Stream[K, V]) Merge[_ onUse](others ...*Stream[K, V]) *Stream[K, V] {
	op := s.out.merge()
	encodable[K, V](s.out)
	for _, other := range others {
		s.out.also(other.out, &op.node)
		encodable[K, V](other.out)
	}
	return &Stream[K, V]{s.out.at(op.add(run.Forward[K, V]()))}
}

func (s flow) merge() *operator {
	n := keepingValues(pureStep("merge", prop.SameKeys, prop.Records))
	n.Name = s.t.defaultName(s.name() + ".merge")
	n.Inputs = []int{s.node}
	return &operator{t: s.t, node: n}
}

// Branch splits the stream. A record goes to the stream of the first predicate that accepts its value,
// or to the last stream if none does. The result has one stream more than there are predicates:
//
//	branches := payments.Branch(Payment.IsCard, Payment.IsTransfer)
//	cards, transfers, others := branches[0], branches[1], branches[2]
func (s *Stream[K, V]) Branch[_ onUse](predicates ...func(V) bool) []*Stream[K, V] {
	given := !slices.ContainsFunc(predicates, func(p func(V) bool) bool { return p == nil })
	op := s.out.stateless(keepingValues(pureStep("split", prop.SameKeys, prop.Records)), given, nil)
	id := op.add(stateless.Split(inputOf[K, V](s.out, op.policy), predicates))
	branches := make([]*Stream[K, V], len(predicates)+1)
	for j := range branches {
		branch := graph.Node{Kind: "branch", Properties: prop.Pure(prop.SideOutput, prop.SameKeys, prop.Records), KeepsValues: true}
		branches[j] = &Stream[K, V]{s.out.at(s.out.t.forward(id, strconv.Itoa(j), branch, run.Forward[K, V]()))}
	}
	return branches
}
