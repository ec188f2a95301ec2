package schema

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/internal/kafka/schemas"
	"github.com/leatlog/leat/topology/serde"
)

// Avro returns the serde for Avro data. T is a struct, or a basic type such as the string of a key. Package github.com/twmb/avro
// describes the struct tags and the Go types for those of Avro.
//
//	type Order struct {
//		ID       string    `avro:"id"`
//		Placed   time.Time `avro:"placed"`
//		Coupon   *string   `avro:"coupon"`
//		Currency string    `avro:"currency,default=EUR"`
//	}
//
// T needs only the fields that the program uses. A field that the schema of a record lacks gets its default, and a pointer is nil. For
// any other field that is an error, so that a misspelled name does not read as zero. The tag alias=NAME reads a field that had another name.
// An enum is a string. A time.Time gets the precision of the record's schema.
//
// A null is the zero value in a field that is not a pointer, except in a key, where it is an error. Of a union of several records, a
// struct holds the one with the name of its Go type, or else the only one whose fields fit. The others are errors of their records.
//
// With a [Definition], records are resolved against that schema by the rules of the Avro specification. It must have every field of T.
func Avro[T any](opts ...Option) serde.Serde[T] {
	return newSerde[T](sr.TypeAvro, "avro", opts, func(o *options) (codec, error) {
		own, err := avro.Parse(o.definition)
		if o.definition == "" {
			own, err = avroOf[T](o.name)
		}
		if err != nil {
			return nil, fmt.Errorf("%w: correct the type, or its schema.Definition", err)
		}
		o.name = cmp.Or(o.name, schemas.AvroName(own.Root()))
		if o.definition == "" {
			return &avroCodec{own: own}, nil
		}
		c := &avroCodec{own: own, defined: true}
		if derived, err := avroOf[T](o.name); err == nil {
			m := matchAvro(derived, own, readsValue)
			if m.lost != nil {
				return nil, fmt.Errorf("%w: add it to the schema.Definition, or tag it with `avro:\"-\"`", m.lost)
			}
			c.derived, c.partial = derived, m.partial
		}
		return c, nil
	})
}

// avroOf derives the schema of a Go type. name can be "".
func avroOf[T any](name string) (*avro.Schema, error) {
	wrapper, err := avro.SchemaFor[struct{ Value T }](avro.WithName("LeatWrapper")) // SchemaFor takes only structs
	if err == nil && wrapper.Root().Fields[0].Type.Type != "record" {
		return wrapper.Root().Fields[0].Type.Schema()
	}
	if name == "" {
		return avro.SchemaFor[T]()
	}
	dot := strings.LastIndexByte(name, '.')
	return avro.SchemaFor[T](avro.WithName(name[dot+1:]), avro.WithNamespace(name[:max(0, dot)]))
}

// avroCodec reads and writes a Go type with the schema from the registry, which it edits only where the fields differ.
//
// The usual way is to resolve that schema against the one of the Go type. But a derived schema has to guess: string or enum, int or
// long, milliseconds or microseconds. Resolution would refuse the first two, and silently misread the third.
type avroCodec struct {
	own     *avro.Schema
	defined bool // by the program
	// derived is the schema of the Go type if own is defined. It is nil if the type has none, as with a field of type any.
	derived *avro.Schema
	partial bool // the Go type lacks a field of its Definition
}

func (c *avroCodec) definition() (definition, error) { return definition{text: c.own.String()}, nil }

func (c *avroCodec) compare(t *schemas.Type, backward, forward bool) error {
	old, err := t.Avro()
	if err == nil && backward {
		err = avro.CheckCompatibility(old, c.own)
	}
	if err == nil && forward {
		err = avro.CheckCompatibility(c.own, old)
	}
	return err
}

func (c *avroCodec) decoder(t *schemas.Type, key bool) (decoder, error) {
	written, err := t.Avro()
	if err != nil {
		return nil, err
	}
	use := readsValue
	if key {
		use = readsKey
	}
	m, resolved := matchAvro(c.own, written, use), written
	switch {
	case c.defined && m.otherUnit != nil:
		err = m.otherUnit
	case c.defined:
		resolved, err = avro.Resolve(written, c.own)
	case m.err != nil:
		err = m.err
	case m.changed:
		var whole, edited *avro.Schema
		if whole, edited, err = m.schemas(); err == nil {
			resolved, err = avro.Resolve(whole, edited)
		}
	}
	if err != nil {
		return nil, err
	}
	var ofDefinition *avroGuard // for the fields of the Definition that the Go type does not have
	opts := []avro.Opt{avro.SkipUnknown()}
	if c.derived != nil {
		ofDefinition = matchAvro(c.derived, c.own, use).guard
	} else if c.defined && key {
		opts = nil // then the library finds the fields that the Go type lacks
	}
	guard := m.guard
	return func(data []byte, to any) error {
		if err := cmp.Or(guard.check(written, data), ofDefinition.check(resolved, data)); err != nil {
			return err
		}
		return schemas.DecodeAvro(resolved, data, to, opts...)
	}, nil
}

func (c *avroCodec) encoder(t *schemas.Type) (encoder, error) {
	whole, err := t.Avro()
	if err != nil {
		return nil, err
	}
	m := matchAvro(c.own, whole, writes)
	if m.err == nil && c.derived != nil {
		// The library encodes the Go type and not its Definition. But only the Definition knows that a string is a decimal, for example.
		if ofType := matchAvro(c.derived, whole, writes); ofType.err == nil || c.partial {
			m = ofType
		}
	}
	if m.err != nil || !m.changed {
		return func(dst []byte, from any) ([]byte, error) { return whole.AppendEncode(dst, from) }, m.err
	}
	whole, part, err := m.schemas()
	if err != nil {
		return nil, err
	}
	// The library encodes a struct only if it has all fields, and as the first record of a union that fits. Resolution adds the defaults
	// of the other fields, and finds the branch by its name.
	completed, err := avro.Resolve(part, whole)
	return func(dst []byte, from any) ([]byte, error) {
		var value any
		encoded, err := part.Encode(from)
		if err == nil {
			_, err = completed.Decode(encoded, &value, avro.TaggedUnions())
		}
		if err != nil {
			return nil, err
		}
		return whole.AppendEncode(dst, value)
	}, err
}
