package topology

import (
	"slices"
	"strconv"

	"github.com/leatlog/leat/topology/internal/graph"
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
	declareTopic(s.t, op.node.Name, topic)
	s.t.declareSchemas(op.node.Name, topic.Name, topic.Key, topic.Value, true)
	op.addCode(run.Code{Topic: run.NewWrittenTopic(run.Input[K, V]{Policy: op.policy, Key: topic.Key, Value: topic.Value})})
}

func (s flow) sink(topic string, opts []Option) *operator {
	o := collect(opts)
	name := o.nameOr(s.t, s.name()+".to."+topic)
	policy := s.t.policyOf(name, o)
	return &operator{s.t, graph.Node{Name: name, Kind: graph.Sink, Topic: topic, Inputs: []int{s.node}, DeadLetter: policy.DeadLetter}, policy}
}

// Filter keeps the records whose value f accepts.
func (s *Stream[K, V]) Filter(f func(V) bool, opts ...Option) *Stream[K, V] {
	return s.filter(graph.Node{Kind: "filter", KeepsValues: true}, f != nil, func(r *Record[K, V]) (bool, error) { return f(r.Value), nil }, opts)
}

// FilterRecord is [Stream.Filter] for a function of the record that can fail.
func (s *Stream[K, V]) FilterRecord(f func(*Record[K, V]) (bool, error), opts ...Option) *Stream[K, V] {
	return s.filter(graph.Node{Kind: "filter"}, f != nil, f, opts)
}

// Peek calls f for every value and passes the record on unchanged. After a failure, a record can be processed
// again, so f can see a value several times.
func (s *Stream[K, V]) Peek(f func(V), opts ...Option) *Stream[K, V] {
	return s.filter(graph.Node{Kind: graph.Peek}, f != nil, func(r *Record[K, V]) (bool, error) { f(r.Value); return true, nil }, opts)
}

// PeekRecord is [Stream.Peek] for a function of the record that can fail.
func (s *Stream[K, V]) PeekRecord(f func(*Record[K, V]) error, opts ...Option) *Stream[K, V] {
	return s.filter(graph.Node{Kind: graph.Peek}, f != nil, func(r *Record[K, V]) (bool, error) { return true, f(r) }, opts)
}

//go:noinline
func (s *Stream[K, V]) filter(n graph.Node, given bool, f func(*Record[K, V]) (bool, error), opts []Option) *Stream[K, V] {
	op := s.out.stateless(n, given, opts)
	return &Stream[K, V]{s.out.at(op.add(run.Filter(inputOf[K, V](s.out, op.policy), innerFunc(f))))}
}

// InOrder makes the task process its records in one defined order, also behind a repartition: by the time of their source
// partitions, which is the event time if the input is in order. Put it before a function whose result depends on order,
// such as a [Grouped.Reduce] that keeps the last value. Without it, records from different partitions arrive as their tasks commit,
// and a replay can give other results than a live run. It applies up to the next repartition.
//
// The task then waits for its slowest input, see docs/concepts/time.md. Joins and other ordered operators do that by themselves.
func (s *Stream[K, V]) InOrder() *Stream[K, V] {
	op := s.out.stateless(graph.Node{Kind: "in-order", Ordered: true, KeepsValues: true}, true, nil)
	return &Stream[K, V]{s.out.at(op.add(run.Forward[K, V]()))}
}

// Merge returns a stream with the records of all streams. Within a task it keeps the order in which
// they arrive.
func (s *Stream[K, V]) Merge(others ...*Stream[K, V]) *Stream[K, V] {
	op := s.out.merge()
	for _, other := range others {
		s.out.also(other.out, &op.node)
	}
	return &Stream[K, V]{s.out.at(op.add(run.Forward[K, V]()))}
}

func (s flow) merge() *operator {
	return &operator{t: s.t, node: graph.Node{Name: s.t.defaultName(s.name() + ".merge"), Kind: "merge", KeepsValues: true, Inputs: []int{s.node}}}
}

// Branch splits the stream. A record goes to the stream of the first predicate that accepts its value,
// or to the last stream if none does. The result has one stream more than there are predicates:
//
//	branches := payments.Branch(Payment.IsCard, Payment.IsTransfer)
//	cards, transfers, others := branches[0], branches[1], branches[2]
func (s *Stream[K, V]) Branch(predicates ...func(V) bool) []*Stream[K, V] {
	given := !slices.ContainsFunc(predicates, func(p func(V) bool) bool { return p == nil })
	op := s.out.stateless(graph.Node{Kind: "split", KeepsValues: true}, given, nil)
	id := op.add(run.Split(inputOf[K, V](s.out, op.policy), predicates))
	branches := make([]*Stream[K, V], len(predicates)+1)
	for j := range branches {
		branch := s.out.t.forward(id, strconv.Itoa(j), "branch", 0, run.Forward[K, V]())
		s.out.t.graph.Nodes[branch].KeepsValues = true
		branches[j] = &Stream[K, V]{s.out.at(branch)}
	}
	return branches
}
