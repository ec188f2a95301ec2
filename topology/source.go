package topology

import (
	"fmt"
	"reflect"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// From reads a topic. Read each topic once, and use the stream as often as you like. By default an app
// without committed offsets starts at the oldest record.
func (t *Topology) From[K, V any](topic Topic[K, V], opts ...SourceOption) *Stream[K, V] {
	if _, unpacks := topic.Value.(plan.Unpacker[V]); !unpacks {
		t.decodes(topic.Name, topic.Value)
	}
	return from(t, topic, collect(opts))
}

// decodes notes the struct into which a topic's values are decoded, so that the app can check its fields.
//
//go:noinline
func (t *Topology) decodes(topic string, values run.Format) {
	if object := stores.ObjectOf(values); object != nil {
		t.decoded[topic] = object
	}
}

func from[K, V any](t *Topology, topic Topic[K, V], o *options) *Stream[K, V] {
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
	if serde.SchemaOf(topic.Key) != nil && o.partitioner == "" {
		o.partitioner = OtherHash // the partition of a key depends on the version of its schema
	}
	key := serdeOf[K](topic.Key)
	value := serdeOf[V](topic.Value)
	op := t.source(name, topic.Name, o)
	s := flow{t: t, key: serde.Bind(key, serde.Place{}), value: serde.Bind(value, serde.Place{})}
	if unpacker, ok := value.(plan.Unpacker[V]); ok {
		s.value = unpacker.Unpacked()
		if err := unpacker.Check(); err != nil {
			t.mistake(name, "%v", err)
		}
	}
	// The times of a writer include the records that MovesTime and MaxAhead are there to keep out. In a loop, it would wait for itself.
	op.node.Handover = !topic.noHandover && o.movesTime == nil && o.ahead == nil && !o.feedback
	op.node.Types = s.types() // for the repartition behind PartitionedBy
	code := run.NewTopic(run.Input[K, V]{Policy: op.policy, Key: key, Value: value}, eventTime)
	code.MovesTime = o.movesTime
	if o.ahead != nil {
		code.Ahead = &run.Ahead{Limit: o.ahead.limit, Policy: o.ahead.policy.policy}
	}
	s.node = op.addCode(run.Code{Topic: code})
	t.keyTypes[s.node] = reflect.TypeFor[K]()
	return &Stream[K, V]{s}
}

func (t *Topology) source(name, topic string, o *options) *operator {
	switch plan.Partitioner(o.partitioner) {
	case plan.KafkaHash, plan.SaramaHash, plan.LibrdkafkaHash, plan.OtherHash:
	default:
		t.mistake(name, "PartitionedBy has %q: use SaramaHash, LibrdkafkaHash or OtherHash", o.partitioner)
	}
	t.refuseAnyOrder(name, o)
	policy := t.policyOf(name, o)
	n := graph.Node{
		Name: name, Kind: graph.Source, Properties: prop.Pure(prop.Source, prop.SameKeys, prop.Records),
		Topic: topic, Partitioner: string(o.partitioner), Latest: o.latest, DeadLetter: policy.DeadLetter,
		IdleTimeout: o.idleTimeout, Guards: t.guardsOf(name, o), LoadFirst: o.loadFirst, Feedback: o.feedback,
		Disorder: t.disorderOf(name, o),
	}
	t.setVersion(&n, o)
	t.complain(name, o.ahead.complaint())
	if o.ahead != nil {
		n.AheadDeadLetter = o.ahead.policy.policy.DeadLetter
		n.OutsideOfModel = []string{"MaxAhead"}
	}
	return &operator{t, n, policy}
}

// EventTime takes the event time of a record from its value. By default it is the timestamp of
// the record. V must be the value type of the topic, or [Topology.Build] returns an error.
// A time before 1970 or after 9999 is an error of the record, which [OnError] handles.
func EventTime[V any](f func(V) time.Time) SourceOption {
	return option(func(s *options) { s.eventTime = f })
}

// MovesTime lets only the records that f accepts move the time of their partition. The others are processed
// as usual, but close no windows and make no record late. Records without a value do not move time either. V
// must be the value type of the topic.
//
//	readings := t.From(topic, topology.MovesTime(Reading.HasGoodClock))
//
// By default all records move time, also those that a filter removes later.
func MovesTime[V any](f func(V) bool) SourceOption {
	return option(func(s *options) { s.movesTime = f })
}

// TimeGuards sets which event times are taken for those of a wrong clock. Such a record is processed and
// reported, but does not move the time of its partition, so it makes no other record late.
//
// An event time does not count if it is more than ahead after the Kafka timestamp of its record. If it is more
// than jump after the time of its partition, it counts only when the next record confirms it. The defaults are
// an hour and 31 days, and 0 turns a guard off. Neither uses the clock, so a replay decides the same.
func TimeGuards(ahead, jump time.Duration) SourceOption {
	return option(func(s *options) { s.guards = &[2]time.Duration{ahead, jump} })
}

// guardsOf returns the setting of [TimeGuards].
func (t *Topology) guardsOf(source string, o *options) plan.Guards {
	ahead, jump := time.Hour, 31*24*time.Hour
	if o.guards != nil {
		ahead, jump = o.guards[0], o.guards[1]
	}
	if ahead < 0 || jump < 0 || ahead%time.Millisecond != 0 || jump%time.Millisecond != 0 {
		t.mistake(source, "TimeGuards has %v and %v: both must be whole milliseconds, or 0 for no limit", ahead, jump)
	}
	return plan.Guards{AheadMS: ahead.Milliseconds(), JumpMS: jump.Milliseconds()}
}

// aheadLimit is the setting of [MaxAhead].
type aheadLimit struct {
	limit  time.Duration
	policy ErrorPolicy
}

// MaxAhead limits how far the event time of a record may be ahead of the clock of the app.
// policy handles the records beyond the limit:
//
//	hits := t.From(topic, topology.EventTime(Hit.Time), topology.MaxAhead(time.Hour, topology.Skip()))
//
// [TimeGuards] keep most wrong clocks from moving time, but do not remove their records. Leave room for
// clocks that are slightly wrong. By default there is no limit. Old records are never too far ahead, so
// the limit does not affect a backfill.
func MaxAhead(limit time.Duration, policy ErrorPolicy) SourceOption {
	return option(func(s *options) { s.ahead = &aheadLimit{limit, policy} })
}

// complaint returns what is wrong with the limit, or "".
func (a *aheadLimit) complaint() string {
	switch {
	case a == nil:
		return ""
	case a.limit < 0:
		return fmt.Sprintf("the limit of MaxAhead is %v: it must not be negative", a.limit)
	}
	return a.policy.complaint()
}

// StartLatest starts at the end of the topic if the app has no committed offset. By default the
// app starts at the oldest record.
func StartLatest() SourceOption {
	return option(func(s *options) { s.latest = true })
}

// LoadFirst is for the topic of a table that is newer than the stream that looks it up, such as customers
// that were imported today and the orders of last year. The records that the topic has when the app first
// starts, or starts after a reset, come before all others and do not move time. Later records take their turn
// by event time.
func LoadFirst() SourceOption {
	return option(func(s *options) { s.loadFirst = true })
}

// IdleTimeout sets after how long without unread records a partition of this topic stops holding back
// watermarks, so that windows close without it. The default is the setting of the app.
func IdleTimeout(d time.Duration) SourceOption {
	return option(func(s *options) { s.idleTimeout = d })
}

// Partitioner is a method by which producers choose the partition of a key.
type Partitioner string

// Partitioners for [PartitionedBy].
const (
	// SaramaHash is the partitioner of sarama and goka, and the Hash balancer of kafka-go.
	SaramaHash Partitioner = "sarama"
	// LibrdkafkaHash is the default partitioner of librdkafka and of clients that use it, such as
	// confluent-kafka-go and the clients for Python and .NET.
	LibrdkafkaHash Partitioner = "librdkafka"
	// OtherHash stands for any other partitioner, for topics whose producers use several, and for topics that still
	// have records from before partitions were added.
	OtherHash Partitioner = "other"
)

// PartitionedBy declares that the producers of the topic do not use the partitioner of Kafka's
// Java client, which is the default. Operators that work by key, such as joins, tables and
// aggregations, then read the topic through the internal topic <app>-<topic>-repartition. Other
// operators read it directly.
func PartitionedBy(p Partitioner) SourceOption {
	return option(func(s *options) { s.partitioner = p })
}
