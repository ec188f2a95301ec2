package run

import (
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/serde"
)

// Topic reads and writes a topic.
type Topic struct {
	// KeyFormat and ValueFormat are the names of the serdes, or "".
	KeyFormat, ValueFormat string
	// Value is the serde of the values, or nil.
	Value Format
	// Recoded lists the serdes that replace Schema Registry serdes in internal topics. innerKey and innerValue name the
	// serdes that internal topics use.
	Recoded              []Format
	innerKey, innerValue string
	// Ahead limits how far the event time may be ahead of the clock, or is nil.
	Ahead *Ahead
	// MovesTime, if not nil, is a func(V) bool that reports whether a value may advance partition time.
	MovesTime any
	// timeInValue is set if the event time is extracted from the value, rather than taken from the record's timestamp.
	timeInValue bool
	// unpacks is set if the topic is read with a [plan.Unpacker].
	unpacks bool
	// NewCodec returns the codec that decodes the records of a topic outside of a task.
	NewCodec func(registry *serde.Registry, topic string) *plan.Codec

	policy Policy
	// read creates a task's source for this topic, and write creates its sink.
	read  func(*source, *graph.Node) sourceFuncs
	write Compile
}

// Ahead is a limit for event times that are ahead of the clock.
type Ahead struct {
	Limit  time.Duration
	Policy Policy
}

// NewTopic returns the code that reads and writes a topic. eventTime extracts the event time from a value. If it is
// nil, the record's timestamp is used.
//
//go:noinline
func NewTopic[K, V any](spec Input[K, V], eventTime func(V) time.Time) *Topic {
	t := NewWrittenTopic(spec)
	unpacker, unpacks := spec.Value.(plan.Unpacker[V])
	if unpacks {
		t.unpacks = true
		t.innerValue = unpacker.Unpacked().Name()
		t.NewCodec = codecs[K, V](spec.Key, firstValue[V]{spec.Value, unpacker})
	}
	t.NewCodec = sourceCodecs(t, t.NewCodec, eventTime)
	t.timeInValue = eventTime != nil
	t.read = func(s *source, n *graph.Node) sourceFuncs {
		eventTime := eventTime
		if s.internal { // in a repartition topic, the timestamp is already the event time
			eventTime = nil
		}
		keys := serde.Bind(spec.Key, placeOf(s.I, n, true))
		values := serde.Bind(spec.Value, placeOf(s.I, n, false))
		s.ids = plan.SchemaIDsOf(keys, values)
		if unpacks && !s.internal {
			return readUnpacked(s, n, keys, unpacker, eventTime)
		}
		decode := recordDecoder(decodeFunc(keys, s.blockSize), valueDecoder(s, values, eventTime != nil), eventTime)
		return readTopic(s, decode, Next[K, V](s.I, n))
	}
	return t
}

// NewWrittenTopic returns the code for a topic that is only written. It instantiates less generic code than
// [NewTopic].
//
//go:noinline
func NewWrittenTopic[K, V any](spec Input[K, V]) *Topic {
	t := &Topic{policy: spec.Policy, Value: spec.Value, NewCodec: codecs(spec.Key, spec.Value), write: func(i *Instance, n *graph.Node) any {
		bound := Input[K, V]{spec.Policy, serde.Bind(spec.Key, placeOf(i, n, true)), serde.Bind(spec.Value, placeOf(i, n, false))}
		return writeTopic(NewInlet(i, n, bound), i.sinks[n.ID], newStamper(i, n))
	}}
	t.KeyFormat, t.innerKey = t.namesOf(spec.Key, serde.Bind(spec.Key, serde.Place{}))
	t.ValueFormat, t.innerValue = t.namesOf(spec.Value, serde.Bind(spec.Value, serde.Place{}))
	return t
}

// namesOf returns the names of a serde and of its replacement in internal topics.
func (t *Topic) namesOf(own, inner Format) (string, string) {
	if serde.SchemaOf(own) != nil {
		t.Recoded = append(t.Recoded, inner)
	}
	return NameOf(own), NameOf(inner)
}

// DeadLetter returns the dead-letter topic for records that can't be encoded or decoded, or "".
func (t *Topic) DeadLetter() string { return t.policy.DeadLetter }

// Formats returns the serde names for n's topic. They depend on n because a source shares its Topic with the
// repartition that follows it.
func (t *Topic) Formats(n *graph.Node) (key, value string) {
	if n.Role == prop.Repartition {
		return t.innerKey, t.innerValue
	}
	return t.KeyFormat, t.ValueFormat
}

// placeOf returns the serde.Place for the keys or values in n's topic.
func placeOf(i *Instance, n *graph.Node, key bool) serde.Place {
	if n.Role == prop.Repartition {
		return serde.Place{}
	}
	return plan.PlaceOf(i.Registry, n.Topic, key)
}

// Format is a serde of any type.
type Format interface{ Name() string }

// NameOf returns the name of a serde, or "" for nil.
func NameOf(f Format) string {
	if f == nil {
		return ""
	}
	return f.Name()
}
