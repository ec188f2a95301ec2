package metadata

import "reflect"

// Change is a single modification within a metadata entry. changeTypes lists the implementations. A change shares no
// memory with an [Image].
type Change interface {
	kind() string
	clearType() string
	apply(*applier) error
}

// changeTypes holds a zero value of every Change type.
var changeTypes = []Change{&ClusterChange{}, &ControllerChange{}, &BrokerChange{}, &BrokerRemovedChange{}, &BrokerFenceChange{}, &TopicChange{},
	&TopicRemovedChange{}, &PartitionChange{}, &ConfigChange{}, &ProducerIDsChange{}, &FeatureChange{},
	&ACLChange{}, &QuotaChange{}, &CredentialChange{}, &CredentialRemovedChange{}}

// typed holds the "type" member of a change's JSON. It is set only during decoding.
type typed struct {
	Type string `json:"type,omitempty"`
}

// clearType removes and returns the decoded type.
func (t *typed) clearType() string {
	kind := t.Type
	t.Type = ""
	return kind
}

// ClusterChange sets the cluster ID, and is written once. Snapshots also use it to store the broker epoch counter and
// the generation.
type ClusterChange struct {
	typed
	ID              string     `json:"id"`
	NextBrokerEpoch int64      `json:"next_broker_epoch,omitempty"`
	Generation      Generation `json:"generation,omitzero"`
}

// ControllerChange records which node became the active controller, and in which leader epoch of the metadata log. A
// new controller commits this change before making any decisions, which guarantees that it has applied all earlier
// entries.
type ControllerChange struct {
	typed
	ID    int32 `json:"id"`
	Epoch int32 `json:"epoch"`
}

// BrokerChange registers a broker, or registers it again with a new incarnation.
type BrokerChange struct {
	typed
	Broker
}

// FeatureRange is the range of feature levels that a node supports.
type FeatureRange struct {
	Name string `json:"name"`
	Min  int16  `json:"min"`
	Max  int16  `json:"max"`
}

// BrokerRemovedChange unregisters a broker.
type BrokerRemovedChange struct {
	typed
	ID int32 `json:"id"`
}

// BrokerFenceChange fences or unfences a broker. A fenced broker leads no partitions and is hidden
// from clients.
type BrokerFenceChange struct {
	typed
	ID     int32 `json:"id"`
	Epoch  int64 `json:"epoch"`
	Fenced bool  `json:"fenced"`
	// ControlledShutdown means that the broker is stopping. It is not fenced yet but leads no
	// partitions.
	ControlledShutdown bool `json:"controlled_shutdown,omitempty"`
}

// TopicChange creates a topic. Its partitions follow in the same entry.
type TopicChange struct {
	typed
	Name string `json:"name"`
	ID   UUID   `json:"id"`
}

// TopicRemovedChange deletes a topic with its partitions and its configuration.
type TopicRemovedChange struct {
	typed
	ID UUID `json:"id"`
}

// PartitionChange creates a partition, or replaces its entire state.
type PartitionChange struct {
	typed
	Topic UUID `json:"topic"`
	Partition
}

// ConfigChange sets a configuration, or removes it if Value is nil.
type ConfigChange struct {
	typed
	Resource Resource `json:"resource"`
	Name     string   `json:"name"` // topic name; group id; broker id, or "" for the default of all brokers
	Key      string   `json:"key"`
	Value    *string  `json:"value"`
}

// Resource is the kind of thing that has a configuration.
type Resource string

const (
	TopicResource  Resource = "topic"
	BrokerResource Resource = "broker"
	GroupResource  Resource = "group"
)

// ProducerIDsChange allocates the producer IDs from [Image.NextProducerID] to Next-1 to a broker.
type ProducerIDsChange struct {
	typed
	Broker      int32 `json:"broker"`
	BrokerEpoch int64 `json:"broker_epoch"`
	Next        int64 `json:"next"`
}

// FeatureChange finalizes the level of a feature. Level 0 removes the feature.
type FeatureChange struct {
	typed
	Name  string `json:"name"`
	Level int16  `json:"level"`
}

func (*ClusterChange) kind() string       { return "cluster" }
func (*ControllerChange) kind() string    { return "controller" }
func (*BrokerChange) kind() string        { return "broker" }
func (*BrokerRemovedChange) kind() string { return "broker-removed" }
func (*BrokerFenceChange) kind() string   { return "broker-fence" }
func (*TopicChange) kind() string         { return "topic" }
func (*TopicRemovedChange) kind() string  { return "topic-removed" }
func (*PartitionChange) kind() string     { return "partition" }
func (*ConfigChange) kind() string        { return "config" }
func (*ProducerIDsChange) kind() string   { return "producer-ids" }
func (*FeatureChange) kind() string       { return "feature" }

// newChange returns an empty change of the given kind, or nil if the kind is unknown.
func newChange(kind string) Change {
	for _, c := range changeTypes {
		if c.kind() == kind {
			return reflect.New(reflect.TypeOf(c).Elem()).Interface().(Change)
		}
	}
	return nil
}
