package plan

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/topology/serde"
)

// This file connects a plan with a Schema Registry.
//
// In the registry's format, a key or value begins with its schema id. The same key therefore encodes differently once
// its schema has a new version, and decoding depends on the registry being up. To keep both problems out of an app's
// state, schema ids exist only in the user's topics:
//
//   - A source decodes with the serde that is bound to its topic. From there on, keys and values have the default serde of their
//     Go type (see serde.Place). Stores, internal topics, restores and queries never need the registry.
//   - Producers hash the id with the key, so one key can be in several partitions. A source with such keys counts as one with an
//     unknown partitioner, and keyed operators read it through a repartition topic.
//   - A global table stores its keys in the default encoding, see [Recoder].
//   - The header with a schema id is removed when a record is decoded. Readers prefer it to the prefix, so it would make them
//     decode a result with the schema of the input.
//
// The rejected design is to use the format of the registry everywhere, as Kafka Streams does. It saves a repartition as
// long as no key schema ever changes. After a change, joins miss and aggregates begin again at zero, and nothing
// reports that.

// TopicSchema describes a topic's key or value serde that needs a registry.
type TopicSchema struct {
	Topic string
	Key   bool
	// Written is set if the topology writes the topic.
	Written bool
	Schema  serde.Schema
}

// NeedsRegistry reports whether the serde can't work without a registry. A serde that can also read records without
// schema IDs signals this with a RegistryIsOptional method.
func (s TopicSchema) NeedsRegistry() bool {
	_, optional := s.Schema.(interface{ RegistryIsOptional() })
	return !optional
}

// ErrNoRegistry means that a serde needs a Schema Registry, but none is configured.
var ErrNoRegistry = errors.New("the address of the Schema Registry is missing: " +
	"set schema.registry.url in client.properties, SCHEMA_REGISTRY_URL for a command or package program, or stream.Config.SchemaRegistry")

// Offline stands in for a registry in tests. The user's topics then have the same encoding as internal topics.
var Offline = new(serde.Registry)

// PlaceOf returns the serde.Place to which an external topic's key or value serde is bound.
func PlaceOf(registry *serde.Registry, topic string, key bool) serde.Place {
	if registry == Offline {
		return serde.Place{}
	}
	return serde.Place{Topic: topic, Key: key, Registry: registry}
}

// Using returns a plan whose processors use the registry. It doesn't modify p.
func (p *Physical) Using(registry *serde.Registry) *Physical {
	if len(p.Schemas) == 0 {
		return p
	}
	out := *p
	out.Registry = registry
	out.SubTopologies = slices.Clone(p.SubTopologies)
	for i, s := range p.SubTopologies {
		out.SubTopologies[i].New = func(ctx Context) (Processor, error) { return s.NewUsing(ctx, registry) }
	}
	return &out
}

// Confluent's serializers can put the schema id in these headers instead of prefixing the key or value with it.
const (
	HeaderKeySchemaID   = "__key_schema_id"
	HeaderValueSchemaID = "__value_schema_id"
)

// SchemaIDs moves schema ids out of record headers. It reuses its buffers, so it isn't safe for concurrent use.
type SchemaIDs struct {
	// Key and Value select the parts of a record that have a schema.
	Key, Value bool

	record     Record
	key, value []byte
	headers    []Header
}

// SchemaIDsOf returns the SchemaIDs for a topic with these serdes, or nil if neither needs a registry.
func SchemaIDsOf(key, value interface{ Name() string }) *SchemaIDs {
	if k, v := serde.SchemaOf(key) != nil, serde.SchemaOf(value) != nil; k || v {
		return &SchemaIDs{Key: k, Value: v}
	}
	return nil
}

func (s *SchemaIDs) selects(h Header) bool {
	return (s.Key && h.Key == HeaderKeySchemaID) || (s.Value && h.Key == HeaderValueSchemaID)
}

// Prefixed returns the record with its schema IDs moved from the headers to the start of its key and value. It
// doesn't modify r. The result is valid until the next call. s may be nil.
func (s *SchemaIDs) Prefixed(r *Record) *Record {
	if s == nil || !slices.ContainsFunc(r.Headers, s.selects) {
		return r
	}
	s.record = *r
	s.record.Headers = s.Without(r.Headers)
	for _, h := range r.Headers { // the last one counts, as in Kafka's Java client
		switch {
		case !s.selects(h) || len(h.Value) == 0:
		case h.Key == HeaderKeySchemaID && r.Key != nil:
			s.key = append(append(s.key[:0], h.Value...), r.Key...)
			s.record.Key = s.key
		case h.Key == HeaderValueSchemaID && r.Value != nil:
			s.value = append(append(s.value[:0], h.Value...), r.Value...)
			s.record.Value = s.value
		}
	}
	return &s.record
}

// Without returns the headers minus the schema id headers, and doesn't modify its argument. The result is valid until
// the next call. s can be nil.
func (s *SchemaIDs) Without(headers []Header) []Header {
	if s == nil || !slices.ContainsFunc(headers, s.selects) {
		return headers
	}
	s.headers = slices.DeleteFunc(append(s.headers[:0], headers...), s.selects)
	return s.headers
}

// Recoder normalizes a record for a table that looks rows up by key bytes and stores no headers. It re-encodes the key
// in the default encoding, and prefixes the value with its schema id. After an error, the record is unchanged. A
// Recoder isn't safe for concurrent use.
type Recoder func(*Record) error

// Deleter is a serde.Schema in which some values mean deletion, such as Debezium's delete events. A [Recoder] replaces
// those values with tombstones. If Deletes fails permanently, the value is kept, and fails again when it is looked up.
type Deleter interface {
	Deletes(at serde.Place, value []byte) (bool, error)
}

// NewRecoder returns the Recoder for a topic with these serdes, or nil if it needs none.
//
//go:noinline
func NewRecoder[K any](registry *serde.Registry, topic string, keys serde.Serde[K], values interface{ Name() string }) Recoder {
	ids := SchemaIDsOf(keys, values)
	if ids == nil {
		return nil
	}
	from := serde.Bind(keys, PlaceOf(registry, topic, true))
	to := serde.Bind(keys, serde.Place{})
	deleter, _ := serde.SchemaOf(values).(Deleter)
	return func(r *Record) error {
		prefixed := ids.Prefixed(r)
		key := r.Key
		if ids.Key && key != nil {
			decoded, err := from.Decode(prefixed.Key)
			if err == nil {
				key, err = to.Append([]byte{}, decoded)
			}
			if err != nil {
				return fmt.Errorf("the key at offset %d of topic %q: %w", r.Offset, topic, err)
			}
		}
		deletes := false
		if deleter != nil && prefixed.Value != nil {
			var err error
			if deletes, err = deleter.Deletes(PlaceOf(registry, topic, false), prefixed.Value); errors.Is(err, ErrTemporary) {
				return fmt.Errorf("the value at offset %d of topic %q: %w", r.Offset, topic, err)
			}
		}
		r.Key = key
		if deletes {
			r.Value = nil
		} else if prefixed != r {
			r.Value = bytes.Clone(prefixed.Value)
		}
		return nil
	}
}

// Recoder returns the Recoder for the topic of a global table, or nil if it needs none.
func (p *Physical) Recoder(topic string) Recoder {
	if newRecoder := p.Recoders[topic]; newRecoder != nil {
		return newRecoder(p.Registry)
	}
	return nil
}

// SchemaDecoder returns the JSON for a key or value that begins with a schema id. It returns nil without an error if
// the data has no id that the registry knows. Its error wraps [ErrTemporary] if the registry does not answer. It waits
// for at most a second.
type SchemaDecoder func(data []byte) (json []byte, err error)

// SchemaConverter converts between records and JSON with a registry. Without one, its functions are nil.
type SchemaConverter struct {
	Decode SchemaDecoder
	// Encode converts JSON into an encoded key or value, using the first type in the subject's latest schema.
	Encode func(ctx context.Context, subject string, json []byte) ([]byte, error)
}

// SchemaConverter returns a converter for a registry if the plan uses schemas. One of the plan's serdes supplies the
// converter, so the console doesn't link schema libraries into programs that don't already use them.
func (p *Physical) SchemaConverter(registry *serde.Registry) SchemaConverter {
	type converts interface {
		Converter(*serde.Registry) SchemaConverter
	}
	for _, s := range p.Schemas {
		if from, ok := s.Schema.(converts); ok && registry != nil {
			return from.Converter(registry)
		}
	}
	return SchemaConverter{}
}
