// Package plan is the physical plan of a topology: its sub-topologies, the topics between them and its
// stores. [Context] and [Processor] connect the operators, which package topology compiles, with the tasks,
// which package stream runs. Package deploy decides whether an app can continue with the state of an earlier plan.
package plan

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/rollupinfo"
	"github.com/leatlog/leat/internal/engine/shape"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/serde"
)

// Physical is a compiled topology. It is immutable.
type Physical struct {
	// SubTopologies are numbered from 0 in the order of their first source.
	SubTopologies []SubTopology
	// Globals are the topics of global tables. Every process reads them completely.
	Globals []string
	// Declared is how the program wants its external topics to be created, by name. It also has topics that the
	// topology neither reads nor writes.
	Declared map[string]TopicSettings
	// Schemas are the serdes that need a Schema Registry, and Registry is the one of [Physical.Using].
	Schemas  []TopicSchema
	Registry *serde.Registry
	// Entities are the event-sourced entities that it runs.
	Entities []entityinfo.Entity
	// Exceptions describes the ways in which two runs over the same input can differ.
	Exceptions []string
	// Recoders has the functions behind [Physical.Recoder], by topic.
	Recoders map[string]func(*serde.Registry) Recoder
}

// Sealed is embedded in topology.Plan. It has no exported fields or methods, so only [Open] reaches its content.
type Sealed struct{ physical *Physical }

// Seal returns a plan that users cannot look into.
func Seal(p *Physical) Sealed { return Sealed{p} }

func (s Sealed) content() *Physical { return s.physical }

// Open returns the content of a *topology.Plan. It is empty if p is nil or a zero value.
func Open[P interface{ content() *Physical }](p *P) *Physical {
	if p == nil || (*p).content() == nil {
		return &Physical{}
	}
	return (*p).content()
}

// SubTopology is a part of the topology that is connected without an internal topic. Each of its tasks
// processes one partition of its sources.
type SubTopology struct {
	// ID is its index in Physical.SubTopologies.
	ID int
	// Sources are the topics that it reads. It has as many tasks as the largest of them has partitions.
	Sources []Source
	// Copartitioned has groups of indexes into Sources. The sources of a group must have the same number
	// of partitions, because one operator by key reads them all. The app checks this at its start. An
	// internal topic gets the number of the others.
	Copartitioned [][]int
	// Sinks are the topics that it writes.
	Sinks []Sink
	// Stores are its stores.
	Stores []state.Spec
	// RowFormats has the formats of the stores of tables and processors by name, see [SubTopology.RowFormat].
	RowFormats map[string]*RowFormat
	// Types has the user's types in each store, by its name.
	Types map[string][]StoredType
	// Routings has what the operators have declared about their stores, by name, see [SubTopology.RoutingOf].
	Routings map[string]Routing
	// Operators describes its operators in the order of the records.
	Operators []Operator
	// Graces is a checksum of the graces in the whole plan, or 0 if it has none. See grace.go.
	Graces uint32
	// New creates the processor of a task. It is safe for concurrent use.
	New func(Context) (Processor, error)
	// NewUsing is New with a registry, for [Physical.Using].
	NewUsing func(Context, *serde.Registry) (Processor, error)
}

// Logged returns the stores that have a changelog.
func (s *SubTopology) Logged() []state.Spec {
	return slices.DeleteFunc(slices.Clone(s.Stores), func(spec state.Spec) bool { return spec.NoChangelog })
}

// Answers reports whether the sub-topology records events, so that the sender of a command waits for its commit.
func (s *SubTopology) Answers() bool {
	return slices.ContainsFunc(s.Stores, func(spec state.Spec) bool { return spec.Kind == state.Events })
}

// Of returns the sub-topology of a task.
func (p *Physical) Of(id TaskID) *SubTopology { return &p.SubTopologies[id.SubTopology] }

// Topics returns the full names of the topics that the plan reads and writes, and of the changelogs of
// its stores. Names can appear more than once.
func (p *Physical) Topics(app string) (read, written, changelogs []string) {
	for i := range p.SubTopologies {
		s := &p.SubTopologies[i]
		for _, source := range s.Sources {
			read = append(read, source.FullName(app))
		}
		for _, sink := range s.Sinks {
			written = append(written, sink.FullName(app))
		}
		for _, spec := range s.Logged() {
			changelogs = append(changelogs, ChangelogTopic(app, spec))
		}
	}
	return read, written, changelogs
}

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

// Offset is the position at which a source without a committed offset starts.
type Offset int8

// The positions.
const (
	// Earliest is the oldest record.
	Earliest Offset = iota
	// Latest is the end of the topic.
	Latest
)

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

// Operator describes an operator.
type Operator struct {
	// Name is unique in the topology.
	Name string `json:"name"`
	// KindLabel is named like the function of the DSL, such as "filter" or "aggregate". It is only for display.
	KindLabel       string `json:"kind"`
	prop.Properties `json:"properties"`
	// Inputs are the names of the operators that it reads.
	Inputs []string `json:"inputs"`
	// Lookups is how many of the last Inputs do not send it their results.
	Lookups int `json:"-"`
	// Topic is the topic that a source reads or a sink writes, or "".
	Topic string `json:"topic,omitempty"`
	// Store is the name of its store, or "".
	Store string `json:"store,omitempty"`
	// Layout names the layout of the rows in its store. Operators with the same layout can continue with each other's rows.
	Layout string `json:"-"`
	// Fold names what the rows of its store are if the DSL defines them, such as "count" or "max". It is "" if a function of the user does.
	Fold string `json:"-"`
	// CopyOf is the store of the table of which the operator is a copy in a later stage, or "".
	CopyOf string `json:"-"`
	// StoreSuffix is what the name of its store has behind the name that the user chose, or "".
	StoreSuffix string `json:"-"`
	// Detail is a description of its settings, such as the windows, or "".
	Detail string `json:"detail,omitempty"`
	// Rules are those of a metrics rollup.
	Rules []rollupinfo.Rule `json:"-"`
	// Windows are its windows, or nil.
	Windows *Windows `json:"-"`
	// WaitMS is how long it can keep a record or an update that is in no window, in event time.
	WaitMS int64 `json:"-"`
	// Rank is that of its [Source], or the corresponding number for its timers.
	Rank int32 `json:"-"`
	// TTL is the time-to-live of the rows of its store.
	TTL TTL `json:"ttl,omitzero"`
	// Formerly is the name of its store or internal topic in the cluster, or "" if that is Name.
	Formerly string `json:"-"`
	// Chain is the name of the first operator of its chain. The operators of a chain call each other.
	Chain string `json:"chain"`
}

// ValidName reports whether a name has only letters, digits, '.', '_' and '-'. The names of apps, operators
// and stores are parts of topic names.
func ValidName(s string) bool {
	return strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") == ""
}

// TransactionalID returns a transactional id of an app. With an empty name, it is the prefix of all of them. The id of an app cannot
// contain the colon, so a permission for the prefix of the app "shop" does not cover the app "shop-eu".
func TransactionalID(app, name string) string { return app + ":" + name }

// RepartitionTopic returns the name of an internal repartition topic.
func RepartitionTopic(app, name string) string { return app + "-" + name + "-repartition" }

// ChangelogTopic returns the name of the changelog topic of a store.
func ChangelogTopic(app string, store state.Spec) string {
	return cmp.Or(store.Topic, app+"-"+store.Name+"-changelog")
}

// ManifestTopicName returns the name of the compacted topic with the manifest of an app.
func ManifestTopicName(app string) string { return app + "-plan" }

// ProgressTopic returns the name of the topic in which the processes of an app tell each other how far it is.
func ProgressTopic(app string) string { return ManifestTopicName(app) + "-progress" }
