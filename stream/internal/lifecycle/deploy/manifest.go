package deploy

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// ManifestFormat is the version of the manifest format. It changes only if older programs would misread a manifest,
// and not for new fields that they can ignore.
const ManifestFormat = 3

// ErrManifest means that a manifest is malformed, or has an unsupported format version.
var ErrManifest = errors.New("plan: this program cannot read the manifest")

// ErrMalformed is the [ErrManifest] for data that this release can't have written.
var ErrMalformed = fmt.Errorf("%w", ErrManifest)

// ErrOldManifest is the [ErrManifest] of an app that was last run by Leat 0.1. The app's first start with 0.2 converts it.
var ErrOldManifest = fmt.Errorf("%w, because Leat 0.1 wrote it: run the app with Leat 0.2 first", ErrManifest)

// Manifest is what an app stores about itself: the description of the program that ran last, and the history of its stores and
// outputs. Its own methods are those that need both, or that must keep the two consistent. It is stored in the app's
// transition.Record, as JSON:
//
//	{"format": 3,
//	 "app": "shop",
//	 "topics":    [{"topic", "operator", "role": "source" or "sink", "key", "value", "partitions"}],
//	 "operators": [{"name", "kind", "properties", "inputs", "topic", "formerly", "detail"}],
//	 "stores":    [{"name", "operator", "operator_kind", "layout", "holds", "suffix", "kind", "key", "value", "window_size_ms",
//	                "retention_ms", "windows", "ttl", "changelog", "permanent", "partitions", "sources", "types"}],
//	 "repartitions": [{"topic", "operator", "key", "value", "partitions", "partials", "combined", "types"}],
//	 "ledger":    {"generation", "entries", "last_cut", "retired_stores", "retired_repartitions"}}
//
// Serdes and topics have their full names, and durations are in milliseconds. Lists are sorted, so that
// equal plans give equal bytes.
type Manifest struct {
	Format int `json:"format"`
	Description
	// Ledger has no entries unless the manifest comes from [Change.Succeed].
	Ledger `json:"ledger,omitzero"`
	// Ranks decide which source or timer goes first when event times are equal; see ranks.go. Compare ignores them.
	Ranks []plan.Rank `json:"ranks,omitempty"`
}

// Description describes one program on one cluster: its topics, its stores, and the graph of operators between them. It
// knows nothing about earlier programs, and its methods only answer questions. They identify an operator by its address, so
// pass them only the description's own operators.
type Description struct {
	App string `json:"app"`
	// Topics are the topics that the app reads and writes but does not own.
	Topics []ManifestTopic `json:"topics"`
	// Globals are the topics of global tables.
	Globals []string `json:"globals,omitempty"`
	// Declared lists the topics that the program declares, but that its topology neither reads nor writes.
	Declared  []string           `json:"declared,omitempty"`
	Operators []ManifestOperator `json:"operators"`
	Stores    []ManifestStore    `json:"stores"`
	// Repartitions lists the topics between sub-topologies, and the topics that buffer records for external sinks.
	Repartitions []ManifestTopic `json:"repartitions"`
	// MergedInputs lists the inputs whose partitions the program keeps in step. See [Description.Merges].
	MergedInputs []plan.MergedInputs `json:"merged_inputs,omitempty"`
	// Entities are the event-sourced entities that the app runs.
	Entities []entityinfo.Entity `json:"entities,omitempty"`
	// Dropped lists the stores that the program declares as dropped.
	Dropped []string `json:"dropped,omitempty"`
	// Redrives are the topics whose tasks also process redriven dead letters.
	Redrives []string `json:"redrives,omitempty"`
	// Collected maps an output's place to the last rebuild that has collected its results. Like a rebuilt store's changelog, it is
	// part of the program's [Description.Structure], so only a handover can change it.
	Collected map[string]string `json:"collected,omitempty"`
}

// draft is a [Description] that is still being built or edited, and whose lists nothing else refers to.
type draft struct{ *Description }

// ManifestTopic is a topic with the format of its records.
type ManifestTopic struct {
	Topic    string `json:"topic"`
	Operator string `json:"operator"`
	// Role is "source" or "sink", or "" for a repartition topic.
	Role string `json:"role,omitempty"`
	// Key and Value are the names of the serdes.
	Key   string `json:"key,omitempty"`
	Value string `json:"value,omitempty"`
	// Partitions is the partition count, or 0 if unknown. It may not be known until the program connects to the cluster.
	Partitions int32 `json:"partitions,omitempty"`
	// Partials names the aggregation that merges the topic's partial aggregates. Combined is set if this plan writes any.
	Partials string `json:"partials,omitempty"`
	Combined bool   `json:"combined,omitempty"`
	// InFlight describes the records that deploys have found in a repartition topic, oldest deploy first.
	InFlight []plan.InFlight `json:"in_flight,omitempty"`
	// Types are the user's types in the records of an internal topic or a feed's topic.
	Types []plan.StoredType `json:"types,omitempty"`
	// Fields lists the JSON fields that the program decodes from an input's values.
	Fields []string `json:"fields,omitempty"`
	// ID is an input's or output's ID, or "" if unknown. It changes when the topic is recreated. Compare ignores it.
	ID string `json:"id,omitempty"`
	// Compacted is set if the cluster compacts the topic, whatever the program declares. It is read before a comparison.
	Compacted bool `json:"-"`
	// Partitioner is the partitioner that an input topic's producers use.
	Partitioner record.Partitioner `json:"partitioner,omitempty"`
	// SkipsByClock is set if the source uses StartLatest or MaxAhead, so that the records it accepts depend on when it
	// runs.
	SkipsByClock bool `json:"skips_by_clock,omitempty"`
	// DisorderMS is a source's disorder bound.
	DisorderMS int64 `json:"disorder_ms,omitempty"`
	// LoadFirst is set if a source processes the topic's existing records before all other input.
	LoadFirst bool `json:"load_first,omitempty"`
	// Destination says where a sink's target stores the records, such as `table "totals"`. It is "" if unknown.
	Destination string `json:"destination,omitempty"`
	// Location is where an archive keeps its files. Unlike a new Destination, a new location receives no earlier rows, so
	// it isn't part of the program's structure.
	Location string `json:"location,omitempty"`
	// Feed is the name of the [plan.Feed] that writes an input, or "".
	Feed string `json:"feed,omitempty"`
	// FillsTable is set if the feed comes from TableFromSource. The table's store then has the same name as the feed.
	FillsTable bool `json:"fills_table,omitempty"`
	// Reloads is set if the feed loads its table again when the rows get a new field.
	Reloads bool `json:"reloads,omitempty"`
	// Formats describes the records that the feed has already written. It is read from the cluster before a comparison.
	Formats []FeedFormat `json:"-"`
}

// HoldsDeadLetters reports whether the app writes dead letters to the topic. All other outputs have a serde.
func (t ManifestTopic) HoldsDeadLetters() bool { return t.Role == "sink" && t.Value == "" }

// ManifestOperator is the stored description of an operator.
type ManifestOperator struct {
	Name            string `json:"name"`
	KindLabel       string `json:"kind"`
	prop.Properties `json:"properties"`
	Inputs          []string `json:"inputs,omitempty"`
	Topic           string   `json:"topic,omitempty"`
	Formerly        string   `json:"formerly,omitempty"`
	Detail          string   `json:"detail,omitempty"`
	// Store and Windows are stored only with the operator's store.
	Store   string        `json:"-"`
	Windows *plan.Windows `json:"-"`
	// [plan.Operator] documents the remaining fields.
	VersionPast  plan.Past         `json:"version_past,omitempty"`
	WithHistory  bool              `json:"with_history,omitempty"`
	AppendOnly   bool              `json:"append_only,omitempty"`
	Version      int               `json:"version,omitempty"`
	Rules        []rollupinfo.Rule `json:"rules,omitempty"`
	Lookups      int               `json:"lookups,omitempty"`
	Mergeable    bool              `json:"-"`
	CopyOf       string            `json:"copy_of,omitempty"`
	SkipsUpdates bool              `json:"skips_updates,omitempty"`
	Output       plan.Output       `json:"output,omitzero"`
}

// ManifestStore is the stored description of a state store. Its name is unique in the app.
type ManifestStore struct {
	Name     string `json:"name"`
	Operator string `json:"operator"`
	// KindLabel, Layout, Holds and Suffix are copied from the store's [plan.Operator]. An index has the layout
	// [plan.IndexFormat] and holds nothing.
	KindLabel    string        `json:"operator_kind"`
	Layout       string        `json:"layout"`
	Holds        prop.Holds    `json:"holds"`
	Suffix       string        `json:"suffix,omitempty"`
	Kind         string        `json:"kind"` // key-value, window, session, versioned or events
	Key          string        `json:"key"`
	Value        string        `json:"value"`
	WindowSizeMS int64         `json:"window_size_ms,omitempty"`
	RetentionMS  int64         `json:"retention_ms,omitempty"`
	Windows      *plan.Windows `json:"windows,omitempty"`
	TTL          plan.TTL      `json:"ttl,omitzero"`
	// Changelog is the topic, or "" if the store has none.
	Changelog string `json:"changelog,omitempty"`
	// Permanent is set if the changelog does not belong to the app, see state.Spec.Topic.
	Permanent  bool  `json:"permanent,omitempty"`
	Partitions int32 `json:"partitions,omitempty"`
	// Immovable is set if a rescale can't move the store's rows to other partitions. See [plan.Routing].
	Immovable bool `json:"immovable,omitempty"`
	// Sources lists the topics that the store's tasks read, including repartition topics. The store is co-partitioned
	// with all of them.
	Sources []string `json:"sources,omitempty"`
	// Types lists the user's types in the store's rows. It is empty if the rows are raw bytes that a library encodes
	// itself.
	Types []plan.StoredType `json:"types,omitempty"`
	// Fold names the built-in aggregate in the store, such as "count". It is "" for a user-defined function.
	Fold string `json:"fold,omitempty"`
	// Versions lists the versions declared on the store's operator and upstream of it. The default, version 1, is omitted.
	Versions []Version `json:"versions,omitempty"`
	// Migrated is the version in the store's last Migrate option, or 0. It outlasts the option, so that a rollback to the
	// program with that option doesn't convert the rows again.
	Migrated int `json:"migrated,omitempty"`
	// Rebuild is the ID in the changelog's name if a deploy has replaced the original changelog, and otherwise "".
	Rebuild string `json:"-"`
}

// NewManifest returns an app's manifest for a plan. partitions maps full topic names to partition counts. If it is
// nil, the manifest includes only the counts that the program sets.
func NewManifest(p *plan.Physical, app string, partitions map[string]int32) *Manifest {
	m := &Manifest{Format: ManifestFormat, Ranks: firstRanks(p), Description: Description{
		App: app, Topics: []ManifestTopic{}, Operators: []ManifestOperator{}, Stores: []ManifestStore{}, Repartitions: []ManifestTopic{},
		Globals: p.Globals, Entities: p.Entities, Dropped: p.Dropped, MergedInputs: p.MergedInputs(app),
	}}
	d := draft{&m.Description}
	for i := range p.SubTopologies {
		s := &p.SubTopologies[i]
		for _, source := range s.Sources {
			if source.Redrive {
				continue // only operators of this plan read it
			}
			if slices.ContainsFunc(s.Sinks, func(sink plan.Sink) bool { return sink.DeadLetter }) {
				m.Redrives = append(m.Redrives, source.FullName(app))
			}
			d.addTopic(source.Topic, source.Operator, "source", partitions)
			if !source.Internal { // a topology reads each topic once, so addTopic has added it
				input := &m.Topics[len(m.Topics)-1]
				input.Fields = fieldsOf(p.Decoded[source.Name])
				input.Partitioner = source.Partitioner
				input.DisorderMS = source.DisorderMS
				input.LoadFirst = source.LoadFirst
				input.SkipsByClock = source.Start == plan.Latest || source.LimitsAhead
				if feed := p.FeedOf(source.Name); feed != nil {
					input.Feed = feed.Name
					input.FillsTable = feed.Table
					input.Types = feed.Types
					input.Reloads = feed.Reloads()
				}
			}
		}
		for _, sink := range s.Sinks {
			d.addTopic(sink.Topic, sink.Operator, "sink", partitions)
		}
		d.addOperators(s)
		d.addStores(s, partitions)
	}
	slices.SortStableFunc(m.Topics, func(a, b ManifestTopic) int {
		return strings.Compare(a.Topic+" "+a.Role, b.Topic+" "+b.Role)
	})
	slices.SortStableFunc(m.Operators, byName)
	m.Declared = slices.DeleteFunc(slices.Sorted(maps.Keys(p.Declared)), m.Uses)
	d.noteVersions()
	d.noteCollected(p.Rebuilds)
	m.sortOwn()
	return m
}

func (d draft) addTopic(t plan.Topic, operator, role string, partitions map[string]int32) {
	topic := ManifestTopic{
		Topic: t.FullName(d.App), Operator: operator, Role: role, Key: t.KeyFormat, Value: t.ValueFormat, Partitions: t.Partitions,
		Partials: t.Partials, Combined: t.Combined, Types: t.Types,
	}
	if n := partitions[topic.Topic]; n > 0 {
		topic.Partitions = n
	}
	list := &d.Topics
	switch {
	case t.Target != nil:
		topic.Destination = t.Target.Destination
		topic.Location = t.Target.Location
		list = &d.Repartitions
	case t.Internal:
		list = &d.Repartitions
		topic.Role = ""
		topic.Operator = strings.TrimSuffix(operator, repartitionSuffix)
	}
	same := func(other ManifestTopic) bool { return other.Topic == topic.Topic && other.Role == topic.Role }
	if !slices.ContainsFunc(*list, same) {
		*list = append(*list, topic)
	}
}

// repartitionSuffix ends the name of the repartition that the compiler inserts after a grouping.
const repartitionSuffix = ".repartition"

func (d draft) addOperators(s *plan.SubTopology) {
	for _, o := range s.Operators {
		if known := find(d.Operators, o.Name); known != nil { // a repartition belongs to the two sub-topologies that write and read it
			if len(o.Inputs) > 0 {
				known.Inputs = o.Inputs
				known.Lookups = o.Lookups
			}
			continue
		}
		d.Operators = append(d.Operators, ManifestOperator{
			Name: o.Name, KindLabel: o.KindLabel, Properties: o.Properties, Inputs: o.Inputs, Topic: o.Topic, Store: o.Store, Formerly: o.Formerly,
			Windows: o.Windows, Detail: o.Detail, Rules: o.Rules, Lookups: o.Lookups, CopyOf: o.CopyOf, Version: o.Version,
			VersionPast: o.VersionPast, WithHistory: o.WithHistory, AppendOnly: o.AppendOnly,
			SkipsUpdates: o.SkipsUpdates, Mergeable: o.Mergeable, Output: o.Output,
		})
	}
}

func (d draft) addStores(s *plan.SubTopology, partitions map[string]int32) {
	var tasks int32
	var sources []string
	for _, source := range s.Sources {
		name := source.FullName(d.App)
		tasks = max(tasks, partitions[name])
		sources = append(sources, name)
	}
	slices.Sort(sources)
	sources = slices.Compact(sources)
	for _, spec := range s.Stores {
		store := ManifestStore{
			Name: spec.Name, Kind: spec.Kind.String(), Key: spec.KeyFormat, Value: spec.ValueFormat,
			WindowSizeMS: spec.WindowSize.Milliseconds(), RetentionMS: spec.Retention.Milliseconds(), Partitions: tasks, Sources: sources,
			Permanent: spec.Topic != "", Types: s.Types[spec.Name], Rebuild: spec.Rebuild,
		}
		store.Immovable = s.RoutingOf(spec).Refuses()
		if !spec.NoChangelog {
			store.Changelog = plan.ChangelogTopic(d.App, spec)
		}
		for _, o := range s.Operators {
			if o.Store == spec.Name {
				store.Operator = o.Name
				store.KindLabel = o.KindLabel
				store.Windows = o.Windows
				store.TTL = o.TTL
				store.Layout = o.Layout
				store.Holds = o.Holds
				store.Suffix = o.StoreSuffix
				store.Fold = o.Fold
			} else if spec.KeyFormat == plan.IndexFormat && o.Store+plan.IndexSuffix == spec.Name {
				store.Operator = o.Name
				store.KindLabel = plan.IndexFormat
				store.Layout = plan.IndexFormat
				store.Holds = prop.HoldsNothing
			}
		}
		d.Stores = append(d.Stores, store)
	}
}

// Clone returns a copy in which the stores, topics and entries can be replaced, and their fields assigned. All other lists and maps
// are shared, including the operators, which keep their addresses.
func (m Manifest) Clone() *Manifest {
	m.Topics = slices.Clone(m.Topics)
	m.Stores = slices.Clone(m.Stores)
	m.RetiredStores = slices.Clone(m.RetiredStores)
	m.Repartitions = slices.Clone(m.Repartitions)
	m.RetiredRepartitions = slices.Clone(m.RetiredRepartitions)
	m.Entries = slices.Clone(m.Entries)
	return &m
}

func (m *Manifest) sortOwn() {
	slices.SortStableFunc(m.Stores, byName)
	slices.SortStableFunc(m.RetiredStores, byName)
	slices.SortStableFunc(m.Repartitions, byName)
	slices.SortStableFunc(m.RetiredRepartitions, byName)
}

// Durable reports whether the manifest has anything that a later plan needs to know.
func (m *Manifest) Durable() bool {
	hasHistory := slices.ContainsFunc(m.Operators, func(o ManifestOperator) bool { return o.WithHistory })
	hasFeed := slices.ContainsFunc(m.Topics, func(t ManifestTopic) bool { return t.Feed != "" })
	return len(m.Stores) > 0 || len(m.Repartitions) > 0 || len(m.Renewed) > 0 || hasHistory || hasFeed
}

// IsRecorded reports whether m describes an actual plan. It returns false for nil, and for the empty placeholder used
// when an app's plan topic is missing.
func (m *Manifest) IsRecorded() bool { return m != nil && len(m.Operators) > 0 }

// Forget removes the stores and repartitions whose topics do not exist any more, as after a prune.
func (m *Manifest) Forget(exists func(topic string) bool) {
	gone := func(s ManifestStore) bool { return s.IsReplaceable() && !exists(s.Changelog) }
	goneTopic := func(t ManifestTopic) bool { return !exists(t.Topic) }
	for _, topic := range slices.DeleteFunc(m.SinkTopics(), exists) {
		m.Renew(topic)
		m.Entries = slices.DeleteFunc(m.Entries, func(e Entry) bool { return e.Place == "topic "+topic && e.End != InUse })
	}
	m.Stores = slices.DeleteFunc(m.Stores, gone)
	m.RetiredStores = slices.DeleteFunc(m.RetiredStores, gone)
	m.Repartitions = slices.DeleteFunc(m.Repartitions, goneTopic)
	m.RetiredRepartitions = slices.DeleteFunc(m.RetiredRepartitions, goneTopic)
	m.Entries = slices.DeleteFunc(m.Entries, func(e Entry) bool {
		store, isStore := e.store()
		return isStore && m.anyStore(store) == nil
	})
}

// Renew records that sink topics were deleted on purpose.
func (l *Ledger) Renew(topics ...string) {
	l.Renewed = l.Renewed.Union(checkpoint.SetOf(topics))
}

// pastSinks returns the topics of all sinks that the app has ever had.
func (m *Manifest) pastSinks() checkpoint.NameSet {
	return m.Renewed.Union(checkpoint.SetOf(m.SinkTopics()))
}

// SinkTopics returns the topics of the sinks, including the retired ones.
func (m *Manifest) SinkTopics() []string {
	return topicsWhere(slices.Concat(m.Repartitions, m.RetiredRepartitions), func(t ManifestTopic) bool { return t.Role == "sink" })
}

// InternalTopics returns the sorted names of the internal topics, including retired ones but excluding permanent stores'
// topics.
func (m *Manifest) InternalTopics() []string {
	names := ChangelogsWhere(slices.Concat(m.Stores, m.RetiredStores), (*ManifestStore).IsReplaceable)
	for _, t := range slices.Concat(m.Repartitions, m.RetiredRepartitions) {
		names = append(names, t.Topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// permanentTopics returns the changelogs of the Permanent stores, including the retired ones.
func (m *Manifest) permanentTopics() []string {
	return ChangelogsWhere(slices.Concat(m.Stores, m.RetiredStores), func(s *ManifestStore) bool { return s.Permanent })
}

// ChangelogsWhere returns the changelogs of the stores that match.
func ChangelogsWhere(stores []ManifestStore, matches func(*ManifestStore) bool) (topics []string) {
	for i := range stores {
		if s := &stores[i]; matches(s) {
			topics = append(topics, s.Changelog)
		}
	}
	return topics
}

// RedriveTopics returns the topics to which the dead letters of the app can be redriven. They exist only after a redrive.
func (d *Description) RedriveTopics() (topics []string) {
	hasLetters := slices.ContainsFunc(d.Topics, ManifestTopic.HoldsDeadLetters)
	for _, t := range slices.Concat(d.Topics, d.Repartitions) {
		if t.Role != "sink" && hasLetters {
			topics = append(topics, plan.RedriveTopic(d.App, t.Topic))
		}
	}
	return topics
}

// CreatedTopics returns all topics that Leat may have created for the app. Their names satisfy [plan.IsCreatedName], except for
// the changelogs of permanent stores, which the program names.
func (m *Manifest) CreatedTopics() []string {
	topics := slices.Concat(m.InternalTopics(), m.RedriveTopics(), []string{plan.ManifestTopicName(m.App), plan.ProgressTopic(m.App)}, m.permanentTopics())
	for _, t := range m.Topics {
		if t.Feed != "" {
			topics = append(topics, t.Topic, plan.PositionTopic(m.App, t.Feed))
		}
	}
	return topics
}

// DisposableTopics returns the topics that a reset or a restore deletes if they exist: the internal topics of m, which may be nil,
// the progress topic, and all redrive topics. read lists the topics that this program or an earlier one has read.
func DisposableTopics(app string, m *Manifest, read []string) []string {
	internal := cmp.Or(m, &Manifest{}).InternalTopics()
	topics := append(slices.Clip(internal), plan.ProgressTopic(app))
	for _, source := range slices.Concat(internal, read) {
		topics = append(topics, plan.RedriveTopic(app, source))
	}
	return topics
}

// Continues reports whether a topic feeds a permanent store, directly or through repartitions, or shares a task with
// one. A reset leaves the offsets of such an input as they are.
func (d *Description) Continues(topic string) bool {
	sharesTask := func(s ManifestStore) bool { return s.Permanent && slices.Contains(s.Sources, topic) }
	return slices.ContainsFunc(d.Stores, sharesTask) || slices.Contains(sourceTopics(d.beforePermanent()), topic)
}

// StoresOfKeptInput returns the stores whose state comes from a topic, if a reset keeps that topic's offsets. Such state
// can't be recomputed. The stores of entities are left out, because an entity recognizes repeated commands and
// recomputes its states from its events.
func (d *Description) StoresOfKeptInput(topic string) (stores []ManifestStore) {
	if !d.Continues(topic) {
		return nil
	}
	inputs := func(o *ManifestOperator) []string { return o.Inputs }
	for _, s := range d.Stores {
		owner := find(d.Operators, s.Operator)
		writers := d.where(func(o *ManifestOperator) bool {
			return owner != nil && d.owns(o, owner) && o.Role != prop.Store && o.State == prop.FromInputs && !d.isEntity(o)
		})
		if slices.Contains(sourceTopics(d.walk(namesOf(writers), inputs)), topic) {
			stores = append(stores, s)
		}
	}
	return stores
}

func (d *Description) isEntity(o *ManifestOperator) bool {
	return slices.ContainsFunc(d.Entities, func(e entityinfo.Entity) bool { return e.Name == o.Name })
}

// beforePermanent returns the operators that are upstream of a permanent store.
func (d *Description) beforePermanent() (operators []*ManifestOperator) {
	for _, s := range d.Stores {
		if o := find(d.Operators, s.Operator); s.Permanent && o != nil {
			operators = append(operators, d.reaching(o)...)
		}
	}
	return operators
}

// PlacesBeforePermanent returns the internal topics and stores in which records can wait on their way to a permanent
// store. A reset deletes these places without rereading their input, so it would lose the waiting records.
func (d *Description) PlacesBeforePermanent() []Place {
	upstream := d.beforePermanent()
	return slices.DeleteFunc(d.Places(), func(p Place) bool {
		survives := p.Store != nil && p.Store.Permanent
		return survives || !slices.Contains(upstream, find(d.Operators, p.Operator))
	})
}

// Encode returns the manifest as JSON on one line. Equal manifests give equal bytes.
func (m *Manifest) Encode() ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(m); err != nil {
		return nil, fmt.Errorf("plan: encode the manifest of app %q: %w", m.App, err)
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}

// DecodeManifest decodes the result of [Manifest.Encode]. Its errors wrap [ErrManifest].
func DecodeManifest(data []byte) (*Manifest, error) {
	m := &Manifest{}
	if err := json.Unmarshal(data, m); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if m.Format == 2 {
		return nil, ErrOldManifest
	}
	if m.Format != ManifestFormat {
		return nil, fmt.Errorf("%w: it has format %d, but this program knows format %d: use the version of Leat that wrote it", ErrManifest, m.Format, ManifestFormat)
	}
	if m.App == "" {
		return nil, fmt.Errorf("%w: it has no app id", ErrMalformed)
	}
	return m, nil
}

// UnmarshalJSON validates the manifest, and derives the fields that aren't stored. Unlike [DecodeManifest], it also runs if
// the manifest is part of another document, such as a savepoint's index.
func (m *Manifest) UnmarshalJSON(data []byte) error {
	type withoutMethods Manifest
	if err := json.Unmarshal(data, (*withoutMethods)(m)); err != nil {
		return err
	}
	if err := cmp.Or(m.validate(), m.convertLedger(data)); err != nil {
		return err
	}
	draft{&m.Description}.linkOperators()
	for _, stores := range [][]ManifestStore{m.Stores, m.RetiredStores} {
		for i := range stores {
			stores[i].Rebuild = stores[i].rebuildInChangelog(m.App)
		}
	}
	return nil
}

// maxParts limits a manifest's operators, its stores and its topics. Commands examine the manifests of all apps, and many
// methods take quadratic time.
const maxParts = 10_000

// validate returns an error if no program could have written the manifest. It leaves out the operators' names, because a
// stateless operator may have any name.
func (m *Manifest) validate() error {
	stores := slices.Concat(m.Stores, m.RetiredStores)
	topics := slices.Concat(m.Topics, m.Repartitions, m.RetiredRepartitions)
	if max(len(m.Operators), len(stores), len(topics)) > maxParts {
		return fmt.Errorf("it has more than %d operators, stores or topics", maxParts)
	}
	names := slices.Concat([]string{m.App}, m.Globals, m.Declared, m.Redrives)
	for _, s := range stores {
		names = append(append(names, s.Name, s.Changelog), s.Sources...)
	}
	for _, t := range topics {
		names = append(names, t.Topic, t.Feed)
	}
	for _, e := range m.Entities {
		names = append(names, e.Name)
	}
	return cmp.Or(plan.CheckNames(names...), m.checkReferences())
}

// checkReferences returns an error if an operator refers to a topic or to another operator that the description lacks.
func (d *Description) checkReferences() error {
	isOperator := map[string]bool{}
	for _, o := range d.Operators {
		isOperator[o.Name] = true
	}
	for _, o := range d.Operators {
		lacksInput := o.Role == prop.Source && d.Input(o.Topic) == nil
		lacksOutput := o.writesTopic() && d.Output(o.Topic) == nil
		if lacksInput || lacksOutput || slices.ContainsFunc(o.Inputs, func(name string) bool { return !isOperator[name] }) {
			return fmt.Errorf("operator %.100q refers to a topic or an operator that the plan doesn't list", o.Name)
		}
	}
	return nil
}

// linkOperators gives each operator the name and the windows of its store.
func (d draft) linkOperators() {
	byOperator := map[string]*ManifestStore{}
	for i := range d.Stores {
		if s := &d.Stores[i]; !s.isIndex() {
			byOperator[s.Operator] = s
		}
	}
	for i := range d.Operators {
		o := &d.Operators[i]
		if s := byOperator[o.Name]; s != nil {
			o.Store = s.Name
			o.Windows = s.Windows
		}
	}
}

func (s *ManifestStore) isIndex() bool { return s.Layout == plan.IndexFormat }

// named is an item that [Compare] finds by its name.
type named interface{ name() string }

func byName[T named](a, b T) int { return strings.Compare(a.name(), b.name()) }

func (s ManifestStore) name() string    { return s.Name }
func (t ManifestTopic) name() string    { return t.Topic }
func (o ManifestOperator) name() string { return o.Name }

// topic returns the topic with the same name and role as t, or nil.
func (d *Description) topic(t ManifestTopic) *ManifestTopic {
	return findFunc(d.Topics, func(own ManifestTopic) bool { return own.Topic == t.Topic && own.Role == t.Role })
}

// Input returns the named input topic, or nil.
func (d *Description) Input(topic string) *ManifestTopic {
	return d.topic(ManifestTopic{Topic: topic, Role: "source"})
}

// Output returns the named output topic, or nil.
func (d *Description) Output(topic string) *ManifestTopic {
	return d.topic(ManifestTopic{Topic: topic, Role: "sink"})
}

// InputTopics returns the names of the inputs.
func (d *Description) InputTopics() []string {
	return topicsWhere(d.Topics, func(t ManifestTopic) bool { return t.Role == "source" })
}

// ReadTopics returns the names of the inputs and the repartition topics.
func (d *Description) ReadTopics() []string {
	return topicsWhere(slices.Concat(d.Topics, d.Repartitions), func(t ManifestTopic) bool { return t.Role != "sink" })
}

// DeadLetterTopics returns the names of the outputs that receive dead letters.
func (d *Description) DeadLetterTopics() []string {
	return topicsWhere(d.Topics, ManifestTopic.HoldsDeadLetters)
}

// topicsWhere returns the names of the topics that match.
func topicsWhere(topics []ManifestTopic, matches func(ManifestTopic) bool) (names []string) {
	for _, t := range topics {
		if matches(t) {
			names = append(names, t.Topic)
		}
	}
	return names
}

// findFunc returns the first item that matches, or nil.
func findFunc[T any](list []T, matches func(T) bool) *T {
	if i := slices.IndexFunc(list, matches); i >= 0 {
		return &list[i]
	}
	return nil
}

// find returns the named item, or nil.
func find[T named](list []T, name string) *T {
	for i := range list {
		if list[i].name() == name {
			return &list[i]
		}
	}
	return nil
}
