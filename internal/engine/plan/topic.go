package plan

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/engine/shape"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
)

// Topic is a topic of the plan.
type Topic struct {
	// Name is the name of the topic. For an internal topic it is the name of an operator, see FullName.
	Name string
	// Internal is set if the app creates and owns the topic.
	Internal bool
	// Partitions is the number of partitions that the program sets for an internal topic. If it is 0, the
	// topic has as many as the sub-topology that writes it.
	Partitions int32
	// KeyFormat and ValueFormat are the names of the serdes, or "" if they are not known, as for dead letters.
	KeyFormat, ValueFormat string
	// Types are the user's types in the records of an internal topic.
	Types []StoredType
	// Partials describes the aggregation that merges the partial aggregates in a repartition topic, or is "". Combined is set if
	// this plan writes such records.
	Partials string
	Combined bool
	// Target gets the records of an internal topic that no sub-topology reads. It is nil for other topics.
	Target *Target
	// NewCodec returns a codec for the records of an input, an output or the topic of a Target.
	NewCodec func(*serde.Registry) *Codec
}

// FullName returns the name of the topic in the cluster. app is the id of the app.
func (t Topic) FullName(app string) string {
	if t.Target != nil {
		return SinkTopic(app, t.Name)
	}
	if t.Internal {
		return RepartitionTopic(app, t.Name)
	}
	return t.Name
}

// Source is a topic that a sub-topology reads.
type Source struct {
	Topic
	// Operator is the name of the operator.
	Operator string
	// Start is the position at which it starts without a committed offset.
	Start Offset
	// IdleTimeout is the time without unread records after which a partition stops holding back watermarks. 0 is the
	// default of the app.
	IdleTimeout time.Duration
	// Guards protect the time of its partitions from wrong clocks.
	Guards Guards
	// DisorderMS is the bound within which the records of a partition are sorted by event time, or 0.
	DisorderMS int64
	// TakesOver is set if its records get their time from a [Handover] if they have one. Written is set if the app itself writes the topic.
	TakesOver, Written bool
	// Meets is set if an ordered operator gets its records together with those of another source. A record that is [Handover.Early] then
	// has the turn of its timestamp. Otherwise the result of an hour would find the prices from the beginning of that hour.
	Meets bool
	// LoadFirst is set if the records that the topic has at the first start come before all others.
	LoadFirst bool
	// Timed is set if an operator depends on its watermark or on the turns of its records, in this sub-topology or a later one.
	Timed bool
	// Ordered is set if the task merges it with its other ordered sources, and waits for it.
	Ordered bool
	// Held is set for a repartition topic if an operator before it keeps results until its watermark passes them, as
	// windows and timers do. While its writers are busy, such results can follow although no record is unread.
	Held bool
	// Follows is set for an input topic if windows or timers in this sub-topology wait for its watermark, or if it has Leaders. An idle
	// partition then follows the time of the others, see [InputProgress.Reached].
	Follows bool
	// Leaders are the input topics whose time an input topic follows when all its partitions are idle, because their records meet the
	// results of its windows and timers. A repartition topic that is Ordered and Held has the leaders that its inputs have on its account.
	// Leads is set for such topics.
	Leaders []string
	Leads   bool
	// Rank is the number for the [Turn.Rank] of the records of an input topic, see [Deployment.Rank]. For a repartition topic it is the least one
	// that its records can have.
	Rank int32
	// Fields are those that its type reads from the JSON values of an input topic.
	Fields []shape.Path
	// Partitioner is the partitioner of the producers.
	Partitioner Partitioner
	// Keyed is set if an operator by key reads the topic without a repartition, so that it relies on the
	// partitions that the producers chose.
	Keyed bool
	// Redrive is set if the topic has dead letters of another source that are to be processed again. The app
	// owns the topic, which may not exist.
	Redrive bool
}

// Offset is the position at which a source without a committed offset starts.
type Offset int8

// The positions.
const (
	// Earliest is the oldest record.
	Earliest Offset = iota
	// Latest is the end of the topic.
	Latest
)

// Guards are the limits beyond which an event time does not move the time of its partition. They are in milliseconds, and 0
// is no limit.
type Guards struct {
	// AheadMS is how far it may be after the Kafka timestamp of its record.
	AheadMS int64
	// JumpMS is how far it may be after the partition time, unless the next record confirms it.
	JumpMS int64
}

// Partitioner is a method to choose the partition of a key.
type Partitioner string

// The known partitioners.
const (
	// KafkaHash is murmur2, as in Kafka's Java client, franz-go and Leat.
	KafkaHash Partitioner = ""
	// SaramaHash is 32-bit FNV-1a, as in sarama, goka and kafka-go.
	SaramaHash Partitioner = "sarama"
	// LibrdkafkaHash is CRC-32, as in librdkafka and the clients that use it.
	LibrdkafkaHash Partitioner = "librdkafka"
	// OtherHash is any other partitioner.
	OtherHash Partitioner = "other"
)

// Sink is a topic that a sub-topology writes.
type Sink struct {
	Topic
	// Operator is the name of the operator, or of the first one that writes to a dead-letter topic.
	Operator string
	// DeadLetter is set for a dead-letter topic.
	DeadLetter bool
	// HandsOver is set for an output topic whose records have a [Handover].
	HandsOver bool
	// Feeds is set for such a topic, and for a repartition topic that needs watermarks. It has the sources whose records reach the
	// sink, as indexes into SubTopology.Sources.
	Feeds []int
	// SkipsUpdates is set if it gets the updates of a table, and only the last one of each key is the same in all runs.
	SkipsUpdates bool
	// Overwrites is set if a record that reaches the Target late can replace a newer one with the same key.
	Overwrites bool
	// OrdersKeyless is set if a task writes all records without a key to the same partition, so that they keep their order.
	OrdersKeyless bool
}

// Target is a [sink.Target] for encoded records, with the error policy of its operator.
type Target struct {
	Position func(ctx context.Context, p sink.Partition) (int64, error)
	Write    func(ctx context.Context, p sink.Partition, from, to int64, records []Record) error
	Close    func() error
	// TopicIDs is nil unless the target is a sink.Lister.
	TopicIDs func(ctx context.Context, p sink.Partition) ([]string, error)
	// Serdes is a topology.Topic with the serdes of the records.
	Serdes any

	// Skip drops a rejected record after Attempts. Backoff is the first pause between them.
	Skip     bool
	Attempts int
	Backoff  time.Duration
	// PauseAfter is the number of consecutive records that are dropped before the sink waits, or 0.
	PauseAfter int
	// DeadLetter is the topic for dropped records, or "".
	DeadLetter string
}

// Codec decodes the records of a source or a sink outside of a task, with the serdes and the functions of the program. It is
// too slow for the engine, because it allocates for each record.
type Codec struct {
	// Decode returns the key and the value of a record. Null gives the zero value of the type.
	Decode func(*Record) (key, value any, err error)
	// Time returns the event time of a record, and whether it can move the time of its partition. It is nil for a sink.
	Time func(*Record) (eventTime int64, moves bool, err error)
	// Windowed is set if the keys are windows or have one.
	Windowed bool
}
