// Package schema has serdes for topics in the format of Confluent's Schema Registry: [Avro], [Protobuf] and [JSON], and [OneOf] for
// a topic with several types of events.
//
//	var (
//		orders = topology.NewTopic("orders", serde.String, schema.Avro[Order]())
//		totals = topology.NewTopic("totals", serde.String, schema.Avro[Total](schema.Register()))
//	)
//
// The serdes get the registry from the app, which reads schema.registry.url and the credentials from its client.properties. See
// stream.Config.SchemaRegistry and docs/guides/schemas.md. They are safe for concurrent use.
//
// # Reading
//
// Each record has the id of the schema that it was written with, as a prefix or in a header. The serde gets that schema and its
// references once, and decodes the record to the Go type. A record whose schema is unknown or does not fit is an error that the policy
// of the source handles. While the registry does not answer, the task waits under every policy.
//
// # Writing
//
// A serde writes with the newest version of its subject that fits the Go type, and puts the id in the prefix. A version fits if it
// has every field of the type, and needs no other. An app checks that at its start, and names the field otherwise. With [Register]
// the serde adds the schema of the Go type instead.
//
// # Keys and state
//
// Schema ids exist only in your own topics. In stores and internal topics, keys and values have the encoding of serde.For. So a key
// is the same in all versions of its schema, and state does not depend on the registry. Operators that work by key read a topic
// with such keys through a repartition topic, because producers send each version of a key to another partition.
//
// A key must not have a value in a field that its Go type lacks, because different keys would become one. That is an error of the
// record. Keys are written with the oldest version that fits, so that their bytes stay the same when other versions are added.
package schema

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/avro"
	"github.com/leatlog/leat/internal/kafka/schemas"
	"github.com/leatlog/leat/topology/serde"
)

// Option is an option of [Avro], [Protobuf] and [JSON].
type Option func(*options)

type options struct {
	register         bool
	subject          Strategy
	name, definition string
}

// Register makes the serde register the schema of its Go type when an app or a writer first needs it. By default it registers
// nothing. The app does not start if the schema is not compatible with the earlier versions of its subject.
//
// For keys it registers only the first version of a subject. Another one would change the bytes and the partition of every key.
func Register() Option { return func(o *options) { o.register = true } }

// Name sets the name of the type in its schema, such as "com.example.Order": the full name of the Avro record or protobuf message,
// or the title of the JSON schema. A name without a dot matches in any namespace. The default is the name in the [Definition] or of the
// protobuf message, or else that of the Go type.
func Name(name string) Option { return func(o *options) { o.name = name } }

// Definition gives [Avro] or [JSON] the text of a schema without references. By default the schema is derived from the Go type. Use
// it to register what Go cannot express, such as enums.
func Definition(text string) Option { return func(o *options) { o.definition = text } }

// Subject sets in which subject the serde looks for its schema when it writes. The default is [TopicName], and [TopicRecordName]
// in a [OneOf]. Reading needs no subject.
func Subject(s Strategy) Option { return func(o *options) { o.subject = s } }

// Strategy returns the subject for the keys or values of a topic. name is the name of the type, see [Name].
type Strategy func(topic string, key bool, name string) string

// TopicName is the [Strategy] for subjects such as "orders-key" and "orders-value".
func TopicName(topic string, key bool, _ string) string {
	if key {
		return topic + "-key"
	}
	return topic + "-value"
}

// RecordName is the [Strategy] for subjects such as "com.example.Order".
func RecordName(_ string, _ bool, name string) string { return name }

// TopicRecordName is the [Strategy] for subjects such as "orders-com.example.Order".
func TopicRecordName(topic string, _ bool, name string) string { return topic + "-" + name }

// A decoder and an encoder get a pointer to a value of the Go type.
type (
	decoder func(data []byte, to any) error
	encoder func(dst []byte, from any) ([]byte, error)
)

// codec is what the formats do differently for a Go type.
type codec interface {
	// decoder and encoder return an error that names the field if a type from the registry does not fit.
	decoder(from *schemas.Type, key bool) (decoder, error)
	encoder(to *schemas.Type) (encoder, error)
	// definition returns the schema to register.
	definition() (definition, error)
	// compare returns an error that names a field in which that schema violates a compatibility level.
	compare(old *schemas.Type, backward, forward bool) error
}

// member is a Go type with its format and options. A serde has one, or several if it is a OneOf.
type member struct {
	codec
	options
	format sr.SchemaType
	goType reflect.Type
	// inOneOf is set for a member of a OneOf, and field is then its index in the struct.
	inOneOf bool
	field   int
}

// set is a serde without its type parameter. It implements serde.Schema.
type set struct {
	name    string
	members []*member
	err     error // a mistake of the program
	// oneOf is set for a OneOf. other is its field for the names of other types, or -1.
	oneOf   bool
	other   int
	writers schemas.Cache[writerKey, *writer]
}

// newSerde returns the serde of one type. create also completes the name in the options.
func newSerde[T any](format sr.SchemaType, word string, opts []Option, create func(*options) (codec, error)) serde.Serde[T] {
	m := &member{format: format, goType: reflect.TypeFor[T]()}
	for _, option := range opts {
		option(&m.options)
	}
	s := &set{name: fmt.Sprintf("%s(%v)", word, m.goType), members: []*member{m}}
	if format != sr.TypeProtobuf && m.goType.Kind() == reflect.Pointer {
		s.err = fmt.Errorf("%v is a pointer: make the serde for %v, and pass it to serde.Pointer", m.goType, m.goType.Elem())
	} else {
		m.codec, s.err = create(&m.options)
	}
	return &typed[T]{set: s}
}

// Check implements serde.Schema.
func (s *set) Check() error { return s.err }

// Converter is for plan.Physical.SchemaConverter.
func (s *set) Converter(r *serde.Registry) plan.SchemaConverter { return schemas.Of(r).Converter() }

// errUnbound is the error of a serde that does not know its topic.
var errUnbound = errors.New("a serde of package schema works only as the key or value serde of a topic: " +
	"use it in topology.NewTopic, and call Topic.Using before Topic.Decode or Topic.Encode")

// typed is the serde. client is nil until it is bound to a topic.
type typed[T any] struct {
	set    *set
	at     serde.Place
	client *schemas.Client
	last   atomic.Pointer[writer]
}

func (s *typed[T]) Name() string         { return s.set.name }
func (s *typed[T]) Schema() serde.Schema { return s.set }

// Check keeps the serde out of stores, see serde.Check.
func (s *typed[T]) Check() error {
	if s.client == nil {
		return errUnbound
	}
	return nil
}

func (s *typed[T]) Bind(at serde.Place) serde.Serde[T] {
	if at.Topic == "" {
		return s.inner()
	}
	return &typed[T]{set: s.set, at: at, client: schemas.Of(at.Registry)}
}

// inner returns the serde for stores and internal topics.
func (s *typed[T]) inner() serde.Serde[T] {
	for _, m := range s.set.members {
		if err := (avro.Options{}).CheckJSONTags(m.goType); err != nil && m.format == sr.TypeAvro {
			return schemas.Lossy[T]{Serde: serde.For[T](), Err: err}
		}
	}
	return serde.For[T]()
}

func (s *typed[T]) Decode(src []byte) (v T, err error) {
	if err = cmp.Or(s.set.err, s.Check()); err == nil {
		err = s.set.decode(s.client, s.at.Key, src, &v)
	}
	if err != nil {
		return *new(T), fmt.Errorf("%s: %w", s.set.name, err)
	}
	return v, nil
}

func (s *typed[T]) Append(dst []byte, v T) (extended []byte, err error) {
	if err = cmp.Or(s.set.err, s.Check()); err == nil {
		extended, err = s.set.encode(s.client, s.at, &s.last, dst, &v)
	}
	if err != nil {
		return dst, fmt.Errorf("%s: %w", s.set.name, err)
	}
	return extended, nil
}

// reader is how a serde decodes a type from the registry. member is nil for a type that a OneOf does not know.
type reader struct {
	member *member
	decode decoder
	err    error
}

// readerKey is the key of a *reader in schemas.Type.Derived.
type readerKey struct {
	set *set
	key bool
}

func (s *set) decode(c *schemas.Client, key bool, src []byte, to any) error {
	t, data, err := c.Read(src)
	if err != nil {
		return err
	}
	found, ok := t.Derived.Load(readerKey{s, key})
	if !ok {
		found, _ = t.Derived.LoadOrStore(readerKey{s, key}, s.newReader(t, key))
	}
	r := found.(*reader)
	switch err = r.err; {
	case err != nil:
	case s.oneOf:
		err = s.decodeField(r, t, data, to)
	default:
		err = r.decode(data, to)
	}
	if err != nil {
		return fmt.Errorf("%w: the record is a %.100q in %v: %.500s", serde.ErrFormat, t.Name, t.Format, err)
	}
	return nil
}

func (s *set) newReader(t *schemas.Type, key bool) *reader {
	i := slices.IndexFunc(s.members, func(m *member) bool { return m.format == t.Format && m.name == t.Name })
	if i < 0 {
		// Names of Avro records and JSON schemas often differ from those in Go, and their fields show a wrong type.
		// But any protobuf message can be decoded as almost any other, and the records of a union are often alike.
		anyName := !s.oneOf && t.Format != sr.TypeProtobuf && !t.Several
		i = slices.IndexFunc(s.members, func(m *member) bool { return m.format == t.Format && (anyName || t.Is(m.name)) })
	}
	if i >= 0 {
		decode, err := s.members[i].decoder(t, key)
		return &reader{s.members[i], decode, err}
	}
	switch m := s.members[0]; {
	case s.oneOf && s.other >= 0 && !key:
		return &reader{}
	case s.oneOf:
		return &reader{err: errors.New("OneOf has no serde for it: add one, or give the struct a string field for the names of other types")}
	case m.format == t.Format:
		return &reader{err: fmt.Errorf("the serde reads %q: use OneOf for several types, or Name if the type has another name", m.name)}
	}
	return &reader{err: errors.New("the serde is for another format: use the right one, or OneOf for several")}
}

// errKeyField is the error for a key with a value in a field that the Go type lacks.
func errKeyField(field string) error {
	return fmt.Errorf("the key has a value in field %s, which the Go type lacks, so different keys would become one: add the field", field)
}

// errLostField and errNeededField are the errors for a schema with which a Go type cannot be written.
func errLostField(field string) error {
	return fmt.Errorf("field %s of the Go type is not in the schema", field)
}

func errNeededField(field string) error {
	return fmt.Errorf("the schema requires field %s, which the Go type lacks", field)
}
