package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Each family of operators has its own type of options. An option that does not fit an
// operator does not compile.
type (
	// Option is an option of [New]: [OnError].
	Option interface{ ofTopology() }
	// TopicOption is an option of [NewTopic]: [Partitions], [Retention], [Compacted].
	TopicOption interface{ ofTopic() }
	// SourceOption is an option of [From]: [Named], [OnError], [EventTime], [StartLatest],
	// [MaxAhead], [MovesTime], [TimeGuards], [LoadFirst], [IdleTimeout], [PartitionedBy].
	SourceOption interface{ ofSource() }
	// SinkOption is an option of [To]: [Named], [OnError].
	SinkOption interface{ ofSink() }
	// TargetOption is an option of [ToSink]: [OnError].
	TargetOption interface{ ofTarget() }
	// StreamOption is an option of operators without a store of their own: [Named], [OnError].
	StreamOption interface{ ofStream() }
	// RepartitionOption is an option of [Stream.Repartition], [GroupBy] and [GroupTable]:
	// [Partitions], [OnError], [Formerly].
	RepartitionOption interface{ ofRepartition() }
	// GroupOption is an option of [Stream.GroupByKey]: [Named], [Partitions], [OnError],
	// [Formerly].
	GroupOption interface{ ofGroup() }
	// CountOption is an option of [Count] and [Reduce]: [OnUpdate], [OnWindowClose],
	// [OnWindowCloseOrIdle], [Retention], [TTL], [WallTTL], [InMemory], [OnError], [Formerly].
	CountOption interface{ ofCount() }
	// AggregateOption is an option of [Aggregate] and [AggregateCogroup]: those of [Count],
	// [Initial], [Merger].
	AggregateOption interface{ ofAggregate() }
	// ToTableOption is an option of [ToTable]: [TTL], [WallTTL], [InMemory], [OnError], [Formerly].
	ToTableOption interface{ ofToTable() }
	// TableOption is an option of [ToVersionedTable], [Decide], [CountTable] and
	// [ReduceTable]: [InMemory], [OnError], [Formerly].
	TableOption interface{ ofTable() }
	// AggregateTableOption is an option of [AggregateTable]: [Initial], [InMemory], [OnError],
	// [Formerly].
	AggregateTableOption interface{ ofAggregateTable() }
	// JoinOption is an option of [JoinStreams], [LeftJoinStreams], [OuterJoinStreams] and
	// [JoinTableWithin]: [InMemory], [OnError], [Formerly].
	JoinOption interface{ ofJoin() }
	// ForeignJoinOption is an option of [JoinForeign] and [LeftJoinForeign]: [OnError],
	// [Formerly].
	ForeignJoinOption interface{ ofForeignJoin() }
	// SuppressOption is an option of [Table.Suppress]: [InMemory], [OnError], [Formerly].
	SuppressOption interface{ ofSuppress() }
	// KeyValueStoreOption is an option of [NewKeyValueStore]: [TTL], [WallTTL], [InMemory], [Formerly].
	KeyValueStoreOption interface{ ofKeyValueStore() }
	// StoreOption is an option of [NewVersionedStore]: [InMemory], [Formerly].
	StoreOption interface{ ofStore() }
)

// setting is implemented by all options.
type setting interface{ apply(*options) }

// options holds the settings of one operator.
type options struct {
	name        string
	formerly    *string
	policy      *ErrorPolicy
	eventTime   any
	movesTime   any
	guards      *[2]time.Duration
	ahead       *aheadLimit
	latest      bool
	loadFirst   bool
	idleTimeout time.Duration
	partitioner Partitioner
	partitions  int32
	concurrency int
	callTimeout time.Duration
	onClose     bool
	idle        *time.Duration
	ttl         *TTLOption
	retention   time.Duration
	compacted   bool
	inMemory    bool
	initial     any
	merger      any
}

// collect returns the settings of options of one family.
//
//go:noinline
func collect[O any](opts []O) *options {
	o := new(options)
	for _, opt := range opts {
		any(opt).(setting).apply(o)
	}
	return o
}

// withStore marks an option that fits every operator with a store of its own.
type withStore struct{}

func (withStore) ofCount()          {}
func (withStore) ofAggregate()      {}
func (withStore) ofToTable()        {}
func (withStore) ofTable()          {}
func (withStore) ofAggregateTable() {}
func (withStore) ofJoin()           {}
func (withStore) ofSuppress()       {}

// NameOption is the result of [Named].
type NameOption struct{ name string }

// Named sets the name of an operator in errors, metrics and [Topology.Describe]. By default an
// operator is named after its input and kind, such as "orders.filter". The name of a
// [Stream.GroupByKey] also names its repartition topic.
func Named(name string) NameOption { return NameOption{name} }

func (o NameOption) apply(s *options) { s.name = o.name }
func (NameOption) ofSource()          {}
func (NameOption) ofSink()            {}
func (NameOption) ofStream()          {}
func (NameOption) ofGroup()           {}

// PartitionsOption is the result of [Partitions].
type PartitionsOption struct{ count int32 }

// Partitions sets the number of partitions of a topic. By default a repartition topic has as many as
// the topics that feed it, and for other topics the cluster decides.
func Partitions(count int32) PartitionsOption { return PartitionsOption{count} }

func (o PartitionsOption) apply(s *options) { s.partitions = o.count }
func (PartitionsOption) ofRepartition()     {}
func (PartitionsOption) ofGroup()           {}
func (PartitionsOption) ofTopic()           {}

// FormerlyOption is the result of [Formerly].
type FormerlyOption struct {
	withStore
	name string
}

// Formerly sets the former name of an operator that was renamed. The operator continues with the
// store or internal topic that exists under that name, in the cluster and on disk. The store and
// topic are not renamed, so keep the option as long as you need them. If you rename an operator
// twice, give its first name. No other operator may use the former name.
func Formerly(name string) FormerlyOption { return FormerlyOption{name: name} }

func (o FormerlyOption) apply(s *options) { s.formerly = &o.name }
func (FormerlyOption) ofRepartition()     {}
func (FormerlyOption) ofGroup()           {}
func (FormerlyOption) ofForeignJoin()     {}
func (FormerlyOption) ofKeyValueStore()   {}
func (FormerlyOption) ofStore()           {}

// setFormerName applies [Formerly] to a node.
func (t *Topology) setFormerName(n *graph.Node, o *options) {
	if o.formerly != nil {
		t.formerly(n, *o.formerly)
	}
}

func (t *Topology) formerly(n *graph.Node, name string) {
	if name == "" {
		t.mistake(n.Name, "the name in Formerly is empty: set the former name, or remove the option")
	}
	n.Formerly = name
	if n.Store != nil {
		n.Store.Name = n.DurableName()
	}
	if n.Kind == graph.Repartition {
		n.Topic = n.DurableName()
	}
}

type sourceFunc func(*options)

func (f sourceFunc) apply(s *options) { f(s) }
func (sourceFunc) ofSource()          {}

// EventTime takes the event time of a record from its value. By default it is the timestamp of
// the record. V must be the value type of the topic, or [Topology.Build] returns an error.
// A time before 1970 or after 9999 is an error of the record, which [OnError] handles.
func EventTime[V any](f func(V) time.Time) SourceOption {
	return sourceFunc(func(s *options) { s.eventTime = f })
}

// MovesTime lets only the records that f accepts move the time of their partition. The others are processed
// as usual, but close no windows and make no record late. Records without a value do not move time either. V
// must be the value type of the topic.
//
//	readings := topology.From(t, topic, topology.MovesTime(Reading.HasGoodClock))
//
// By default all records move time, also those that a filter removes later.
func MovesTime[V any](f func(V) bool) SourceOption {
	return sourceFunc(func(s *options) { s.movesTime = f })
}

// TimeGuards sets which event times are taken for those of a wrong clock. Such a record is processed and
// reported, but does not move the time of its partition, so it makes no other record late.
//
// An event time does not count if it is more than ahead after the Kafka timestamp of its record. If it is more
// than jump after the time of its partition, it counts only when the next record confirms it. The defaults are
// an hour and 31 days, and 0 turns a guard off. Neither uses the clock, so a replay decides the same.
func TimeGuards(ahead, jump time.Duration) SourceOption {
	return sourceFunc(func(s *options) { s.guards = &[2]time.Duration{ahead, jump} })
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
//	hits := topology.From(t, topic, topology.EventTime(Hit.Time), topology.MaxAhead(time.Hour, topology.Skip()))
//
// [TimeGuards] keep most wrong clocks from moving time, but do not remove their records. Leave room for
// clocks that are slightly wrong. By default there is no limit. Old records are never too far ahead, so
// the limit does not affect a backfill.
func MaxAhead(limit time.Duration, policy ErrorPolicy) SourceOption {
	return sourceFunc(func(s *options) { s.ahead = &aheadLimit{limit, policy} })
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
	return sourceFunc(func(s *options) { s.latest = true })
}

// LoadFirst is for the topic of a table that is newer than the stream that looks it up, such as customers
// that were imported today and the orders of last year. The records that the topic has when the app first
// starts, or starts after a reset, come before all others and do not move time. Later records take their turn
// by event time.
func LoadFirst() SourceOption {
	return sourceFunc(func(s *options) { s.loadFirst = true })
}

// IdleTimeout sets after how long without unread records a partition of this topic stops holding back
// watermarks, so that windows close without it. The default is the setting of the app.
func IdleTimeout(d time.Duration) SourceOption {
	return sourceFunc(func(s *options) { s.idleTimeout = d })
}

// Partitioner is a method by which producers choose the partition of a key.
type Partitioner = plan.Partitioner

// Partitioners for [PartitionedBy].
const (
	// SaramaHash is the partitioner of sarama and goka, and the Hash balancer of kafka-go.
	SaramaHash = plan.SaramaHash
	// LibrdkafkaHash is the default partitioner of librdkafka and of clients that use it, such as
	// confluent-kafka-go and the clients for Python and .NET.
	LibrdkafkaHash = plan.LibrdkafkaHash
	// OtherHash stands for any other partitioner, and for topics whose producers use several.
	OtherHash = plan.OtherHash
)

// PartitionedBy declares that the producers of the topic do not use the partitioner of Kafka's
// Java client, which is the default. Operators that work by key, such as joins, tables and
// aggregations, then read the topic through the internal topic <app>-<topic>-repartition. Other
// operators read it directly.
func PartitionedBy(p Partitioner) SourceOption {
	return sourceFunc(func(s *options) { s.partitioner = p })
}

// WindowOption is the result of [OnUpdate], [OnWindowClose] and [OnWindowCloseOrIdle].
type WindowOption struct{ set func(*options) }

func (o WindowOption) apply(s *options) { o.set(s) }
func (WindowOption) ofCount()           {}
func (WindowOption) ofAggregate()       {}

// OnUpdate emits the changed results at every commit, with one update for each key. This is the
// default.
func OnUpdate() WindowOption {
	return WindowOption{func(s *options) { s.onClose = false }}
}

// OnWindowClose emits each result once, when its window closes. A tumbling or hopping window
// closes when the event time of the operator reaches its end plus grace, a sliding window when the
// event time has passed that. A session closes when the event time has passed its end plus gap
// plus grace. Results come in the order of their windows and, within a window, of the bytes of
// their keys. The aggregation must have windows, or [Topology.Build] returns an error.
func OnWindowClose() WindowOption {
	return WindowOption{func(s *options) { s.onClose = true }}
}

// RetentionOption is the result of [Retention].
type RetentionOption struct{ d time.Duration }

// Retention sets how long a topic keeps its records. [Unlimited] keeps them forever, and the default is
// the retention of the cluster.
//
// As an option of an aggregation it sets how long the store keeps a window after its start, or a
// session after its end. The default is also the minimum: size plus grace, for sessions gap plus
// grace, and for sliding windows twice the time difference plus grace plus 1 ms. The size of [Days],
// [Weeks] and [Months] counts as 2, 8 and 32 days.
func Retention(d time.Duration) RetentionOption { return RetentionOption{d} }

func (o RetentionOption) apply(s *options) { s.retention = o.d }
func (RetentionOption) ofCount()           {}
func (RetentionOption) ofAggregate()       {}
func (RetentionOption) ofTopic()           {}

// CompactedOption is the result of [Compacted].
type CompactedOption struct{}

// Compacted makes a topic keep the latest record of each key, like a table. With [Retention] it also deletes
// old records.
func Compacted() CompactedOption { return CompactedOption{} }

func (CompactedOption) apply(s *options) { s.compacted = true }
func (CompactedOption) ofTopic()         {}

// MemoryOption is the result of [InMemory].
type MemoryOption struct{ withStore }

// InMemory keeps the store in memory. After a restart it is restored from its changelog.
func InMemory() MemoryOption { return MemoryOption{} }

func (MemoryOption) apply(s *options) { s.inMemory = true }
func (MemoryOption) ofKeyValueStore() {}
func (MemoryOption) ofStore()         {}

// InitialOption is the result of [Initial].
type InitialOption struct{ f any }

// Initial sets the function that creates the first value of an aggregate. The default is the zero
// value. A must be the type of the aggregate, or [Topology.Build] returns an error.
func Initial[A any](f func() A) InitialOption { return InitialOption{f} }

func (o InitialOption) apply(s *options) { s.initial = o.f }
func (InitialOption) ofAggregate()       {}
func (InitialOption) ofAggregateTable()  {}

type mergerOption struct{ f any }

func (o mergerOption) apply(s *options) { s.merger = o.f }
func (mergerOption) ofAggregate()       {}

// Merger sets the function that combines the aggregates of two sessions when a record joins them.
// The first argument is the aggregate of the earlier session. [Aggregate] needs it for sessions.
//
// f must return a new value or one of its arguments, and must not change them in place: if the
// record fails later, the sessions stay as they were. The initial value is not merged, so it must
// be neutral. A must be the type of the aggregate, or [Topology.Build] returns an error.
func Merger[A any](f func(A, A) A) AggregateOption { return mergerOption{f} }

// ErrorOption is the result of [OnError].
type ErrorOption struct {
	withStore
	policy ErrorPolicy
}

// OnError sets what an operator does with records that it cannot process. As an option of [New] it
// sets the default for all operators.
func OnError(policy ErrorPolicy) ErrorOption { return ErrorOption{policy: policy} }

func (o ErrorOption) apply(s *options) { s.policy = &o.policy }
func (ErrorOption) ofTopology()        {}
func (ErrorOption) ofSource()          {}
func (ErrorOption) ofSink()            {}
func (ErrorOption) ofTarget()          {}
func (ErrorOption) ofStream()          {}
func (ErrorOption) ofRepartition()     {}
func (ErrorOption) ofGroup()           {}
func (ErrorOption) ofForeignJoin()     {}
