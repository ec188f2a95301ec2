package topology

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// Topic is the name of a topic and the serdes of its keys and values. It may also declare how the topic is created.
type Topic[K, V any] struct {
	Name  string
	Key   Serde[K]
	Value Serde[V]

	declared plan.TopicSettings
}

// NewTopic returns a topic to read with [From] or to write with [To]:
//
//	orders := topology.NewTopic("orders", serde.String, serde.JSON[Order]())
//
// Options declare how a program that creates topics, such as one of package program, creates this one. They do not
// change a topic that exists:
//
//	customers := topology.NewTopic("customers", serde.String, serde.JSON[Customer](), topology.Partitions(8), topology.Compacted())
func NewTopic[K, V any](name string, key Serde[K], value Serde[V], opts ...TopicOption) Topic[K, V] {
	return Topic[K, V]{Name: name, Key: key, Value: value, declared: topicSettings(opts)}
}

func topicSettings(opts []TopicOption) plan.TopicSettings {
	o := collect(opts)
	return plan.TopicSettings{Partitions: o.partitions, Retention: o.retention, Compacted: o.compacted}
}

// Declare declares how a topic of t is created if t knows it only by its name, such as the topic of [DeadLetter].
func Declare[K, V any](t *Topology, topic Topic[K, V]) { declareTopic(t, topic.Name, &topic) }

// declareTopic adds a topic to t, and reports mistakes in its declaration.
func declareTopic[K, V any](t *Topology, operator string, topic *Topic[K, V]) {
	t.declare(operator, topic.Name, topic.Key != nil && topic.Value != nil, topic.declared)
}

func (t *Topology) declare(operator, topic string, hasSerdes bool, settings plan.TopicSettings) {
	if !hasSerdes {
		t.mistake(operator, "topic %q needs a serde for keys and one for values: use NewTopic", topic)
	}
	if settings == (plan.TopicSettings{}) {
		return
	}
	if other, known := t.declared[topic]; known && other != settings {
		t.mistake(operator, "topic %q is declared twice with different options: use one variable for the topic", topic)
	}
	t.declared[topic] = settings
}

// Decode returns the record with these bytes, for programs that read the topic with a Kafka client of their own. A nil key
// or value is null. The timestamp is in milliseconds since the Unix epoch. See also stream.Read.
func (topic Topic[K, V]) Decode(key, value []byte, timestamp int64, headers []Header) (*Record[K, V], error) {
	return run.Decode(topic.Key, topic.Value, &plan.Record{Key: key, Value: value, Timestamp: timestamp, Headers: headers})
}

// Encode returns the bytes of the key and the value, or nil for null.
func (topic Topic[K, V]) Encode(r *Record[K, V]) (key, value []byte, err error) {
	if r.HasKey() {
		if key, err = topic.Key.Append([]byte{}, r.Key); err != nil {
			return nil, nil, fmt.Errorf("key: %w", err)
		}
	}
	if r.HasValue() {
		if value, err = topic.Value.Append([]byte{}, r.Value); err != nil {
			return nil, nil, fmt.Errorf("value: %w", err)
		}
	}
	return key, value, nil
}

// Stream is a stream of records. Each record is an event of its own. Any number of operators can read
// a stream.
type Stream[K, V any] struct {
	t    *Topology
	node int
	// key and value are nil if they are not known.
	key   Serde[K]
	value Serde[V]
}

// From reads a topic. Read each topic once, and use the stream as often as you like. By default an app
// without committed offsets starts at the oldest record.
func From[K, V any](t *Topology, topic Topic[K, V], opts ...SourceOption) *Stream[K, V] {
	o := collect(opts)
	name := o.nameOr(t, topic.Name)
	eventTime, fits := o.eventTime.(func(V) time.Time)
	switch {
	case o.eventTime == nil:
	case !fits:
		t.mistake(name, "EventTime has a %T, but the values of topic %q are %s: give it a func(%[3]s) time.Time",
			o.eventTime, topic.Name, reflect.TypeFor[V]())
	case eventTime == nil:
		t.mistake(name, "the function of EventTime is nil")
	}
	if moves, fits := o.movesTime.(func(V) bool); o.movesTime != nil && (!fits || moves == nil) {
		t.mistake(name, "MovesTime has a %T, but the values of topic %q are %s: give it a func(%[3]s) bool that is not nil",
			o.movesTime, topic.Name, reflect.TypeFor[V]())
	}
	declareTopic(t, name, &topic)
	op, s := t.source(name, topic.Name, o), &Stream[K, V]{t: t, key: topic.Key, value: topic.Value}
	code := run.NewTopic(inputOf(s, op.policy), eventTime)
	code.MovesTime = o.movesTime
	if o.ahead != nil {
		code.Ahead = &run.Ahead{Limit: o.ahead.limit, Policy: o.ahead.policy.policy}
	}
	s.node = op.addCode(run.Code{Topic: code})
	return s
}

func (t *Topology) source(name, topic string, o *options) *operator {
	switch o.partitioner {
	case plan.KafkaHash, SaramaHash, LibrdkafkaHash, OtherHash:
	default:
		t.mistake(name, "PartitionedBy has %q: use SaramaHash, LibrdkafkaHash or OtherHash", o.partitioner)
	}
	policy := t.policyOf(name, o)
	n := graph.Node{
		Name: name, Kind: graph.Source, Topic: topic, Partitioner: string(o.partitioner), Latest: o.latest, DeadLetter: policy.DeadLetter,
		IdleTimeout: o.idleTimeout, Guards: t.guardsOf(name, o), LoadFirst: o.loadFirst,
	}
	if t.complain(name, o.ahead.complaint()); o.ahead != nil {
		n.AheadLetter = o.ahead.policy.policy.DeadLetter
	}
	return &operator{t, n, policy}
}

// To writes the stream to a topic. It chooses the partition of a key like Kafka's Java client.
func To[K, V any](s *Stream[K, V], topic Topic[K, V], opts ...SinkOption) {
	op := flowOf(s).sink(topic.Name, opts)
	declareTopic(s.t, op.node.Name, &topic)
	op.addCode(run.Code{Topic: run.NewTopic(run.Input[K, V]{Policy: op.policy, Key: topic.Key, Value: topic.Value}, nil)})
}

func (s *flow) sink(topic string, opts []SinkOption) *operator {
	o := collect(opts)
	name := o.nameOr(s.t, s.name()+".to."+topic)
	policy := s.t.policyOf(name, o)
	return &operator{s.t, graph.Node{Name: name, Kind: graph.Sink, Topic: topic, Inputs: []int{s.node}, DeadLetter: policy.DeadLetter}, policy}
}

// streamAt returns the stream of a node whose records have the same serdes as those of s.
//
//go:noinline
func streamAt[K, V any](s *Stream[K, V], node int) *Stream[K, V] {
	return &Stream[K, V]{s.t, node, s.key, s.value}
}

// WithKeySerde sets the serde for the keys. A stream needs one to pass an internal topic or a store. An operator that changes
// the type of the keys to a basic type, such as string, sets the standard one. For other types, set it here.
func (s *Stream[K, V]) WithKeySerde(key Serde[K]) *Stream[K, V] {
	return &Stream[K, V]{s.t, s.node, key, s.value}
}

// WithValueSerde is [Stream.WithKeySerde] for the values.
func (s *Stream[K, V]) WithValueSerde(value Serde[V]) *Stream[K, V] {
	return &Stream[K, V]{s.t, s.node, s.key, value}
}

// Filter keeps the records whose value f accepts.
func (s *Stream[K, V]) Filter(f func(V) bool, opts ...StreamOption) *Stream[K, V] {
	return s.FilterRecord(ofValue[K](f), opts...)
}

// FilterRecord is [Stream.Filter] for a function of the record that can fail.
func (s *Stream[K, V]) FilterRecord(f func(*Record[K, V]) (bool, error), opts ...StreamOption) *Stream[K, V] {
	return filter(s, "filter", f != nil, f, opts)
}

func filter[K, V any](s *Stream[K, V], kind graph.Kind, given bool, f func(*Record[K, V]) (bool, error), opts []StreamOption) *Stream[K, V] {
	op := flowOf(s).stateless(graph.Node{Kind: kind}, given, opts)
	return streamAt(s, op.add(run.Filter(inputOf(s, op.policy), f)))
}

// InOrder makes the task process its records in one defined order, also behind a repartition: by the time of their source
// partitions, which is the event time if the input is in order. Put it before a function whose result depends on order,
// such as a [Reduce] that keeps the last value. Without it, records from different partitions arrive as their tasks commit,
// and a replay can give other results than a live run. It applies up to the next repartition.
//
// The task then waits for its slowest input, see docs/time.md. Joins and other ordered operators do that by themselves.
func (s *Stream[K, V]) InOrder() *Stream[K, V] {
	op := flowOf(s).stateless(graph.Node{Kind: "in-order", Ordered: true}, true, nil)
	return streamAt(s, op.add(run.Forward[K, V]()))
}

// Peek calls f for every record and passes it on unchanged. After a failure, a record can be processed
// again, so f can see a record several times.
func (s *Stream[K, V]) Peek(f func(K, V), opts ...StreamOption) *Stream[K, V] {
	return filter(s, "peek", f != nil, func(r *Record[K, V]) (bool, error) { f(r.Key, r.Value); return true, nil }, opts)
}

// PeekRecord is [Stream.Peek] for a function of the record that can fail.
func (s *Stream[K, V]) PeekRecord(f func(*Record[K, V]) error, opts ...StreamOption) *Stream[K, V] {
	return filter(s, "peek", f != nil, func(r *Record[K, V]) (bool, error) { return true, f(r) }, opts)
}

// Merge returns a stream with the records of all streams. Within a task it keeps the order in which
// they arrive.
func (s *Stream[K, V]) Merge(others ...*Stream[K, V]) *Stream[K, V] {
	flows := make([]*flow, len(others))
	for j, other := range others {
		flows[j] = flowOf(other)
	}
	return streamAt(s, flowOf(s).merge(flows).add(run.Forward[K, V]()))
}

func (s *flow) merge(others []*flow) *operator {
	n := graph.Node{Name: s.t.defaultName(s.name() + ".merge"), Kind: "merge", Inputs: []int{s.node}}
	for _, other := range others {
		if other.t != s.t {
			s.t.mistake(n.Name, "it merges with a stream of another topology: declare both in one")
			continue
		}
		n.Inputs = append(n.Inputs, other.node)
	}
	return &operator{t: s.t, node: n}
}

// Branch splits the stream. A record goes to the stream of the first predicate that accepts its value,
// or to the last stream if none does. The result has one stream more than there are predicates:
//
//	branches := payments.Branch(Payment.IsCard, Payment.IsTransfer)
//	cards, transfers, others := branches[0], branches[1], branches[2]
func (s *Stream[K, V]) Branch(predicates ...func(V) bool) []*Stream[K, V] {
	given := !slices.ContainsFunc(predicates, func(p func(V) bool) bool { return p == nil })
	op := flowOf(s).stateless(graph.Node{Kind: "split"}, given, nil)
	id := op.add(run.Split(inputOf(s, op.policy), predicates))
	branches := make([]*Stream[K, V], len(predicates)+1)
	for j := range branches {
		branches[j] = streamAt(s, s.t.forward(id, strconv.Itoa(j), "branch", 0, run.Forward[K, V]()))
	}
	return branches
}
