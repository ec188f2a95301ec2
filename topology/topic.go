package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/topology/internal/run"
)

// Topic describes a Kafka topic: its name, its key and value serdes, and optionally the settings to create it with.
// Declare one with [NewTopic].
type Topic[K, V any] struct {
	Name  string
	Key   Serde[K]
	Value Serde[V]

	sealedSettings
	// noHandover is set by WithoutTimeHeader.
	noHandover bool
}

// NewTopic declares a topic that you can read with [Topology.From] or write with [Stream.To]:
//
//	orders := topology.NewTopic("orders", serde.String, serde.JSON[Order]())
//
// [Partitions], [Retention] and [Compacted] take effect when the topic is created, for example by package program.
// They don't alter an existing topic:
//
//	customers := topology.NewTopic("customers", serde.String, serde.JSON[Customer](), topology.Partitions(8), topology.Compacted())
func NewTopic[K, V any](name string, key Serde[K], value Serde[V], opts ...TopicOption) Topic[K, V] {
	return Topic[K, V]{Name: name, Key: key, Value: value, sealedSettings: topicSettings(opts), noHandover: collect(opts).noHandover}
}

func topicSettings(opts []TopicOption) sealedSettings {
	o := collect(opts)
	return sealed.New(plan.TopicSettings{Partitions: o.partitions, Retention: o.retention, Compacted: o.compacted, AppendTime: o.appendTime})
}

// Declare registers a topic and its settings, so that package program will create it. Use it for a [DeadLetter]
// topic, which the topology knows only by name, or for a topic that is used only outside the topology, for example by
// an HTTP handler.
func (t *Topology) Declare[K, V any](topic Topic[K, V]) { t.declare(topic.Name, eraseTopic(&topic)) }

// anyTopic is a [Topic] without its type parameters.
type anyTopic struct {
	name       string
	settings   plan.TopicSettings
	noHandover bool
	// records has the topic's serdes, and no error policy yet.
	records *run.AnyInput
}

//go:noinline
func eraseTopic[K, V any](topic *Topic[K, V]) *anyTopic {
	records := run.Erase(run.Input[K, V]{Key: topic.Key, Value: topic.Value})
	return &anyTopic{topic.Name, sealed.Open(&topic.sealedSettings), topic.noHandover, records}
}

// declare adds a topic to t, and reports mistakes in its declaration.
func (t *Topology) declare(operator string, topic *anyTopic) {
	key, value := topic.records.Serdes()
	if key == nil || value == nil {
		t.mistake(operator, "topic %q needs a serde for keys and one for values: use NewTopic", topic.name)
	}
	switch other := t.declared[topic.name]; {
	case other == plan.TopicSettings{}:
		t.declared[topic.name] = topic.settings
	case topic.settings != plan.TopicSettings{} && topic.settings != other:
		t.mistake(operator, "topic %q is declared twice with different options: use one variable for the topic", topic.name)
	}
	t.declareSchemas(operator, topic.name, key, value, false)
}

// Decode decodes a record that you have read with your own Kafka client. A nil key or value means null, and at is the
// record's timestamp. See also stream.Read and [Topic.Using].
func (topic Topic[K, V]) Decode[_ onUse](key, value []byte, at time.Time, headers []Header) (*Record[K, V], error) {
	r, err := run.Decode(topic.Key, topic.Value, &plan.Record{Key: key, Value: value, Timestamp: at.UnixMilli(), Headers: headers})
	return outerRecord(r), err
}

// DecodeAll is like [Topic.Decode], but also supports the event topics in package eventsource. There, a stored event
// yields no records if its type isn't selected, and several records if an upgrade splits it.
func (topic Topic[K, V]) DecodeAll[_ onUse](key, value []byte, at time.Time, headers []Header) ([]*Record[K, V], error) {
	unpacker, unpacks := topic.Value.(plan.Unpacker[V])
	if !unpacks || value == nil {
		r, err := topic.Decode(key, value, at, headers)
		if err != nil {
			return nil, err
		}
		return []*Record[K, V]{r}, nil
	}
	values, err := unpacker.Unpack(value)
	if err != nil {
		return nil, run.Wrap("value", err)
	}
	records := make([]*Record[K, V], len(values))
	for i := range values {
		records[i], err = topic.Decode(key, nil, at, headers)
		if err != nil {
			return nil, err
		}
		records[i].Value = values[i]
		records[i].nullValue = false
	}
	return records, nil
}

// Encode serializes a record's key and value. A null key or value is returned as nil.
func (topic Topic[K, V]) Encode[_ onUse](r *Record[K, V]) (key, value []byte, err error) {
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
