package metadata

import (
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/leatlog/leat/internal/kafka/scram"
)

// Image is the cluster's state as of one offset in the metadata log. It is immutable, so callers must not modify
// anything that its methods return.
type Image struct {
	offset          int64
	epoch           int32
	clusterID       string
	generation      Generation
	controllerID    int32
	controllerEpoch int32
	brokers         []Broker // sorted by id
	byName          *shards[string, *Topic]
	byID            *shards[UUID, *Topic]
	partitions      int
	credentials     *shards[credentialKey, scram.Credential]
	brokerConfigs   map[int32]map[string]string // -1 holds the cluster-wide defaults
	groupConfigs    *shards[string, map[string]string]
	features        map[string]int16
	nextProducerID  int64
	nextBrokerEpoch int64
	acls            *ACLs
	quotas          Quotas

	sorted *sortedTopics
}

// sortedTopics caches the result of [Image.Topics].
type sortedTopics struct {
	once sync.Once
	list []*Topic
}

type Topic struct {
	Name       string
	ID         UUID
	Partitions []Partition       // Partitions[n] has the id n
	Config     map[string]string // what was set on the topic, without defaults
}

// Partition is a partition's replica assignment and leadership state.
type Partition struct {
	ID             int32   `json:"partition"`
	Replicas       []int32 `json:"replicas"`                 // in order of preference
	ISR            []int32 `json:"isr"`                      // in-sync replicas
	ELR            []int32 `json:"elr,omitempty"`            // eligible leader replicas (KIP-966)
	LastKnownELR   []int32 `json:"last_known_elr,omitempty"` // replicas that left the ELR after an unclean shutdown
	Leader         int32   `json:"leader"`                   // -1 for none
	LeaderEpoch    int32   `json:"leader_epoch"`             // increases with every change of the leader
	PartitionEpoch int32   `json:"partition_epoch"`          // increases with every change
	// Doubtful lists the replicas in LastKnownELR that may have lost committed records, because they detected corruption
	// or acknowledged records without syncing them to disk.
	Doubtful []int32 `json:"doubtful,omitempty"`
	// UncleanEpoch is the last leader epoch whose leader may have lacked committed records when it was
	// elected, or 0.
	UncleanEpoch int32 `json:"unclean_epoch,omitempty"`
	// Adding lists the replicas that a reassignment is adding. Removing lists the replicas that will be dropped once the
	// new ones are in sync. Both are subsets of Replicas.
	Adding   []int32 `json:"adding,omitempty"`
	Removing []int32 `json:"removing,omitempty"`
	// MoveRate limits how many bytes per second the Adding replicas copy, or is 0 for no limit. It's part of
	// the reassignment and ends with it, so a throttle can't be left behind.
	MoveRate int64 `json:"move_rate,omitempty"`
}

// Moving reports whether a reassignment is in progress.
func (p *Partition) Moving() bool { return len(p.Adding) > 0 || len(p.Removing) > 0 }

// Broker is a broker's registration.
type Broker struct {
	ID          int32      `json:"id"`
	Incarnation UUID       `json:"incarnation"` // new at each start of the process
	Epoch       int64      `json:"epoch"`       // identifies this registration; larger than all earlier epochs
	Rack        string     `json:"rack,omitempty"`
	Listeners   []Listener `json:"listeners"`
	Roles       []string   `json:"roles,omitempty"`    // "broker", "controller"
	Fenced      bool       `json:"fenced"`             // it leads no partitions and is hidden from clients
	Directory   UUID       `json:"directory,omitzero"` // id of its data directory
	// ControlledShutdown means that the broker is stopping. It leads no partitions and cannot join the
	// in-sync replicas, but still answers requests.
	ControlledShutdown bool           `json:"controlled_shutdown,omitempty"`
	Features           []FeatureRange `json:"features,omitempty"` // what the broker's binary supports
	// LogsEpoch is the last registration epoch in which the broker was unfenced, and so could have changed its logs. It
	// can be older than Epoch. For example, a broker that ran in epoch 5 may register in epoch 6, but stop before it
	// receives the response. Its logs then still belong to epoch 5. LogsEpoch is derived from the changes, not stored.
	LogsEpoch int64 `json:"-"`
}

// Listener is an address of a broker.
type Listener struct {
	Name string `json:"name"`
	Host string `json:"host"`
	Port int32  `json:"port"`
}

// Listener returns the listener with the given name.
func (b *Broker) Listener(name string) (Listener, bool) {
	for _, l := range b.Listeners {
		if l.Name == name {
			return l, true
		}
	}
	return Listener{}, false
}

// Empty returns the image before the first entry. Its offset is -1.
func Empty() *Image {
	return &Image{
		offset: -1, controllerID: -1, controllerEpoch: -1, sorted: new(sortedTopics),
		acls: &ACLs{}, quotas: Quotas{entities: &shards[QuotaEntity, Rates]{}},
		byName:       &shards[string, *Topic]{},
		byID:         &shards[UUID, *Topic]{},
		credentials:  &shards[credentialKey, scram.Credential]{},
		groupConfigs: &shards[string, map[string]string]{},
	}
}

// Offset returns the offset of the last applied entry, -1 if there is none.
func (i *Image) Offset() int64 { return i.offset }

// Epoch returns the leader epoch of the last applied entry.
func (i *Image) Epoch() int32 { return i.epoch }

// ClusterID returns the cluster ID in Kafka's text form, or "" if it hasn't been assigned yet.
func (i *Image) ClusterID() string { return i.clusterID }

// Controller returns the node that last became the active controller, and its epoch; -1 and -1 if
// there was none.
func (i *Image) Controller() (id, epoch int32) { return i.controllerID, i.controllerEpoch }

// NextProducerID returns the lowest producer ID that hasn't been allocated to a broker.
func (i *Image) NextProducerID() int64 { return i.nextProducerID }

// NextBrokerEpoch returns an epoch greater than every broker epoch issued so far.
func (i *Image) NextBrokerEpoch() int64 { return i.nextBrokerEpoch }

func (i *Image) TopicCount() int { return i.byName.count }

func (i *Image) PartitionCount() int { return i.partitions }

// Brokers returns all registered brokers, including fenced ones, sorted by ID.
func (i *Image) Brokers() []Broker { return i.brokers }

func (i *Image) Broker(id int32) (*Broker, bool) {
	n, ok := slices.BinarySearchFunc(i.brokers, id, func(b Broker, id int32) int { return int(b.ID) - int(id) })
	if !ok {
		return nil, false
	}
	return &i.brokers[n], true
}

// Alive reports whether the broker is registered and not fenced.
func (i *Image) Alive(id int32) bool {
	b, ok := i.Broker(id)
	return ok && !b.Fenced
}

// Active reports whether the broker can lead partitions and be in sync: it is registered, not
// fenced and not in controlled shutdown.
func (i *Image) Active(id int32) bool {
	b, ok := i.Broker(id)
	return ok && !b.Fenced && !b.ControlledShutdown
}

func (i *Image) Topic(name string) (*Topic, bool) { return i.byName.get(name) }

func (i *Image) TopicByID(id UUID) (*Topic, bool) { return i.byID.get(id) }

// Topics returns all topics, sorted by name.
func (i *Image) Topics() []*Topic {
	i.sorted.once.Do(func() {
		list := make([]*Topic, 0, i.byName.count)
		for _, t := range i.byName.all {
			list = append(list, t)
		}
		slices.SortFunc(list, func(a, b *Topic) int { return strings.Compare(a.Name, b.Name) })
		i.sorted.list = list
	})
	return i.sorted.list
}

// Partitions returns all partitions with their topics, sorted by topic.
func (i *Image) Partitions() iter.Seq2[*Topic, *Partition] {
	return func(yield func(*Topic, *Partition) bool) {
		for _, t := range i.Topics() {
			for n := range t.Partitions {
				if !yield(t, &t.Partitions[n]) {
					return
				}
			}
		}
	}
}

// TopicConfig returns the configurations that were set on a topic. It may be nil.
func (i *Image) TopicConfig(name string) map[string]string {
	if t, ok := i.Topic(name); ok {
		return t.Config
	}
	return nil
}

// BrokerConfig returns a broker's dynamic settings, or the cluster-wide defaults if id is -1.
func (i *Image) BrokerConfig(id int32) map[string]string { return i.brokerConfigs[id] }

// Features returns the finalized levels of features.
func (i *Image) Features() map[string]int16 { return i.features }

// FeatureNames returns the names of the finalized features, sorted.
func (i *Image) FeatureNames() []string { return slices.Sorted(maps.Keys(i.features)) }

// ConfigNames returns the names of the configurations, sorted.
func ConfigNames(config map[string]string) []string { return slices.Sorted(maps.Keys(config)) }

// Changes returns the changes that create the image.
func (i *Image) Changes() []Change {
	var cs []Change
	if i.clusterID != "" {
		cs = append(cs, &ClusterChange{ID: i.clusterID, NextBrokerEpoch: i.nextBrokerEpoch, Generation: i.generation})
	}
	if i.controllerID >= 0 {
		cs = append(cs, &ControllerChange{ID: i.controllerID, Epoch: i.controllerEpoch})
	}
	for _, name := range i.FeatureNames() {
		cs = append(cs, &FeatureChange{Name: name, Level: i.features[name]})
	}
	for _, b := range i.brokers {
		if b.LogsEpoch != b.Epoch { // LogsEpoch isn't stored, so emit an earlier registration to restore it
			earlier := b.Change()
			earlier.Epoch = b.LogsEpoch
			cs = append(cs, earlier)
		}
		cs = append(cs, b.Change())
	}
	for _, id := range slices.Sorted(maps.Keys(i.brokerConfigs)) {
		cs = appendConfig(cs, BrokerResource, brokerConfigName(id), i.brokerConfigs[id])
	}
	for _, id := range i.ConfiguredGroups() {
		cs = appendConfig(cs, GroupResource, id, i.GroupConfig(id))
	}
	cs = i.appendCredentials(cs)
	if i.nextProducerID > 0 {
		cs = append(cs, &ProducerIDsChange{Broker: -1, BrokerEpoch: -1, Next: i.nextProducerID})
	}
	for _, t := range i.Topics() {
		cs = append(cs, &TopicChange{Name: t.Name, ID: t.ID})
		for n := range t.Partitions {
			cs = append(cs, t.Partitions[n].Change(t.ID))
		}
		for _, key := range ConfigNames(t.Config) {
			cs = append(cs, TopicConfigChange(t.Name, t.ID, key, new(t.Config[key])))
		}
	}
	for _, acl := range i.acls.all {
		cs = append(cs, &ACLChange{ACL: *acl})
	}
	return i.quotas.appendChanges(cs)
}

// Change returns a change that registers the broker in its current state. It shares b's slices.
func (b *Broker) Change() *BrokerChange { return &BrokerChange{Broker: *b} }

// Change returns a change holding the partition's current state, for the caller to edit. It shares p's slices, so
// replace them rather than modifying them.
func (p *Partition) Change(topic UUID) *PartitionChange {
	return &PartitionChange{Topic: topic, Partition: *p}
}

func appendConfig(cs []Change, r Resource, name string, config map[string]string) []Change {
	for _, key := range ConfigNames(config) {
		value := config[key]
		cs = append(cs, &ConfigChange{Resource: r, Name: name, Key: key, Value: &value})
	}
	return cs
}

// brokerConfigName returns the name of a broker in a ConfigChange, "" for the default.
func brokerConfigName(id int32) string {
	if id < 0 {
		return ""
	}
	return strconv.Itoa(int(id))
}

// Partition returns the partition with the given index, or nil if there is none. t may be nil.
func (t *Topic) Partition(index int32) *Partition {
	if t == nil || index < 0 || int(index) >= len(t.Partitions) {
		return nil
	}
	return &t.Partitions[index]
}
