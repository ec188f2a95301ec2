package topology

import (
	"reflect"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// Each family of operators takes its own type of options, so an option that does not fit an operator does not compile.
// An option that fits several families has a type that embeds theirs. [Version] fits every operator.
type (
	// TopicOption is an option of [NewTopic]: [Partitions], [Retention], [Compacted], [AppendTime], [WithoutTimeHeader].
	TopicOption interface{ ofTopic() }
	// SourceOption is an option of [Topology.From]: [EventTime], [StartLatest], [MaxAhead], [MovesTime], [TimeGuards],
	// [Disorder], [LoadFirst], [IdleTimeout], [PartitionedBy], and every [Option].
	SourceOption interface {
		FromSourceOption
		ofSource()
	}
	// FromSourceOption is an option of [Topology.FromSource] and [Topology.TableFromSource]: [Partitions], [Retention],
	// [ValueSerde], and every [SourceOption] that is about time or errors.
	FromSourceOption interface{ ofFromSource() }
	// Option is an option of the operators that take no name, such as [Stream.Filter] and [Stream.To]: [Named], [OnError].
	Option interface {
		SourceOption
		ofUnnamed()
	}
	// RepartitionOption is an option of [Stream.Repartition], [Stream.GroupBy] and [Table.GroupBy]: [Partitions],
	// [KeySerde], [ValueSerde], [Migrate], [OnError], [Formerly].
	RepartitionOption interface{ ofRepartition() }
	// StoreOption is an option of every operator with a store: [InMemory], [Permanent], [ValueSerde], [Migrate], [OnError],
	// [Formerly].
	StoreOption interface {
		TableOption
		WindowOption
		AsyncOption
	}
	// TableOption is an option of [Stream.ToTable] and of aggregations without windows: [TTL], [WallTTL], and every
	// [StoreOption].
	TableOption interface {
		AggregateOption
		ofTable()
	}
	// AggregateOption is an option of [Grouped.Reduce] and [Grouped.Aggregate]: [Merger], and every [TableOption].
	AggregateOption interface{ ofAggregation() }
	// WindowOption is an option of aggregations in windows: [OnWindowClose], [OnWindowCloseOrIdle], [Retention], [Merger],
	// and every [StoreOption].
	WindowOption interface{ ofWindow() }
	// AsyncOption is an option of [Stream.MapValuesAsync]: [Concurrency], [CallTimeout], and every [StoreOption].
	AsyncOption interface{ ofAsync() }
)

// option implements all types of options. The result type of the function that creates one decides where it fits.
type option func(*options)

func (option) ofTopic()       {}
func (option) ofSource()      {}
func (option) ofFromSource()  {}
func (option) ofUnnamed()     {}
func (option) ofRepartition() {}
func (option) ofTable()       {}
func (option) ofAggregation() {}
func (option) ofWindow()      {}
func (option) ofAsync()       {}

// options holds the settings of one operator.
type options struct {
	name        string
	formerly    *string
	version     *int
	versionPast plan.Past
	withHistory bool
	policy      *ErrorPolicy
	eventTime   any
	movesTime   any
	guards      *[2]time.Duration
	ahead       *aheadLimit
	latest      bool
	loadFirst   bool
	feedback    bool
	anyOrder    bool
	idleTimeout time.Duration
	disorder    time.Duration
	noHandover  bool
	partitioner Partitioner
	partitions  int32
	concurrency *int // nil without the option
	callTimeout time.Duration
	onClose     bool
	idle        *time.Duration
	ttl         *timeToLive
	retention   time.Duration
	compacted   bool
	appendTime  bool
	inMemory    bool
	sameKeys    bool
	permanent   string
	serdes      []chosenSerde
	migrations  []*stores.Migration // nil for one without a function
	merger      any
}

// collect returns the settings of options of one family.
//
//go:noinline
func collect[O any](opts []O) *options {
	o := new(options)
	for _, opt := range opts {
		any(opt).(option)(o)
	}
	return o
}

// Named sets the name of an operator in errors, metrics and [Topology.Describe]. By default an
// operator is named after its input and kind, such as "orders.filter".
func Named(name string) Option { return option(func(o *options) { o.name = name }) }

// ErrorOption is the result of [OnError], which fits every operator.
type ErrorOption interface {
	Option
	SerdeOption
}

// OnError sets what an operator does with records that it cannot process. As an option of [New] it
// sets the default for all operators.
func OnError(policy ErrorPolicy) ErrorOption { return option(func(o *options) { o.policy = &policy }) }

// Partitions sets the number of partitions of a topic. By default a repartition topic has as many as
// the topics that feed it, and for other topics the cluster decides.
func Partitions(count int32) interface {
	FromSourceOption
	TopicOption
	RepartitionOption
} {
	return option(func(o *options) { o.partitions = count })
}

// Compacted makes a topic keep the latest record of each key, like a table. With [Retention] it also deletes
// old records.
func Compacted() TopicOption { return option(func(o *options) { o.compacted = true }) }

// AppendTime makes the cluster replace the timestamp of each record by the time at which it stores the record. Results depend on that, so an
// app that uses the topic also changes the setting of an existing one, and does not start if it may not. Package streamtest uses its clock.
func AppendTime() TopicOption { return option(func(o *options) { o.appendTime = true }) }

// Retention sets how long a topic keeps its records. [Unlimited] keeps them forever, and the default is
// the retention of the cluster.
//
// As an option of an aggregation it sets how long the store keeps a window after its start, or a
// session after its end. The default is also the minimum: size plus grace, for sessions gap plus
// grace, and for sliding windows twice the time difference plus grace plus 1 ms. The size of [Days],
// [Weeks] and [Months] counts as 2, 8 and 32 days.
func Retention(d time.Duration) interface {
	FromSourceOption
	TopicOption
	WindowOption
} {
	return option(func(o *options) { o.retention = d })
}

// InMemory keeps the store in memory. After a restart it is restored from its changelog.
func InMemory() StoreOption { return option(func(o *options) { o.inMemory = true }) }

// Permanent keeps the changelog of a store in a topic that does not belong to one app. It is for facts that cannot be computed
// again from the input. A reset of the app keeps the topic, and continues the inputs of the store where they were. Other
// stores can't be recomputed from these inputs, so a reset will be refused unless you accept that they lose their history.
// The app creates the topic if it is missing.
//
// The store's inputs include those upstream of a repartition. A reset will be refused while records are on their way to the store.
func Permanent(topic string) StoreOption { return option(func(o *options) { o.permanent = topic }) }

// OnWindowClose emits each result once, when its window closes. A tumbling or hopping window
// closes when the event time of the operator reaches its end plus grace, a sliding window when the
// event time has passed that. A session closes when the event time has passed its end plus gap
// plus grace. Results come in the order of their windows and, within a window, of the bytes of
// their keys.
//
// Without this option, an aggregation emits the changed results at every commit, with one update for each key.
func OnWindowClose() WindowOption { return option(func(o *options) { o.onClose = true }) }

// Merger sets the function that combines two aggregates into the aggregate of all their records. It has three uses.
//
// Behind [Stream.GroupBy] it makes Reduce and Aggregate faster. Each task then aggregates its own records of a key until the next
// commit, and writes only the result to the repartition topic. That also spreads the work for a hot key over all tasks. Count
// does this by itself. Use it only if the result does not depend on the order of the records, or on how they are divided:
//
//	totals := sales.GroupBy("by-shop", Sale.Shop).Aggregate("totals", Total.Add, topology.Merger(Total.Plus))
//
// If the function that adds a record fails, it must leave the aggregate unchanged. It is called again for that record. The records
// stay single for sessions and sliding windows, and if something needs them one by one: an [OnError] that drops records, another
// aggregation of the same group, [WindowedGroup.Late], [TTL], or a join with the resulting table.
//
// The function that adds a record gets most records without their passing through a serde, so the serde must return them as they
// were. If their key or value has a field with a tag such as json:"-", they therefore stay single too.
//
// With hopping or sliding windows and [OnWindowClose], a record is added once, to its slice of time, and not to each of its windows.
// A window is merged from slices when it closes, so long windows cost no more than short ones. Count does this by itself, too. If
// a merge fails and [OnError] drops records, the results of the affected windows are dropped and counted. If a store changes
// from whole windows to slices, or back, the deploy rebuilds it.
//
// With sessions, [WindowedGroup.Aggregate] needs it when a record joins two of them. The first argument is then the aggregate of
// the earlier session.
//
// f must return a new value or one of its arguments, and must not change them in place. The zero value is not merged, so it
// must be neutral. A must be the type of the aggregate, or [Topology.Build] returns an error.
func Merger[A any](f func(A, A) A) interface {
	AggregateOption
	WindowOption
} {
	return option(func(o *options) { o.merger = f })
}

// SerdeOption is the result of [ValueSerde] and [Migrate].
type SerdeOption interface {
	FromSourceOption
	RepartitionOption
	StoreOption
}

// chosenSerde is the setting of [KeySerde] or [ValueSerde].
type chosenSerde struct {
	ofKeys bool
	serde  run.Format
	of     reflect.Type
	// replaces reports whether another serde is for the same type.
	replaces func(run.Format) bool
}

func choose[T any](ofKeys bool, s Serde[T]) option {
	chosen := chosenSerde{ofKeys, s, reflect.TypeFor[T](), func(other run.Format) bool {
		_, same := other.(Serde[T])
		return same
	}}
	return func(o *options) { o.serdes = append(o.serdes, chosen) }
}

// KeySerde sets the serde for the keys in a repartition topic, and in the stores behind it. You need it to join with a
// topic whose keys have another serde than the default one, because the bytes of a key decide its partition:
//
//	orders.SelectKey(Order.CustomerID).Repartition("by-customer", topology.KeySerde(customers.Key))
//
// K must be the type of the keys, or [Topology.Build] returns an error.
func KeySerde[K any](s Serde[K]) RepartitionOption { return choose(true, s) }

// ValueSerde sets the serde for the values that an operator writes to its store or internal topic, instead of the default
// one. For an aggregation these are the aggregates. A join of streams takes the option once for each type of values.
// V must be the type of the values, or [Topology.Build] returns an error.
func ValueSerde[V any](s Serde[V]) SerdeOption { return choose(false, s) }

// Formerly sets the former name of an operator that was renamed. The operator continues with the
// store or internal topic that exists under that name, in the cluster and on disk. The store and
// topic are not renamed, so keep the option as long as you need them. If you rename an operator
// twice, give its first name. No other operator may use the former name.
//
// Without Formerly, a deploy treats the renamed store as a new one, and rebuilds it from the input if it can.
func Formerly(name string) interface {
	RepartitionOption
	StoreOption
} {
	return option(func(o *options) { o.formerly = &name })
}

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
	if n.Role == prop.Repartition {
		n.Topic = n.DurableName()
	}
}
