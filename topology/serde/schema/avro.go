package schema

import (
	"cmp"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	strict "github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/internal/schema/avro"
	"github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/topology/serde"
)

// Avro returns a serde for Avro data. T is a struct, or a basic type such as a string key.
//
//	type Order struct {
//		ID       string    `avro:"id"`
//		Price    *big.Rat  `avro:"price"`
//		Placed   time.Time `avro:"placed"`
//		Coupon   *string   `avro:"coupon"`
//		Currency string    `avro:"currency,default=EUR"`
//	}
//
// Decoding never silently alters a value. If a field can't represent a value exactly, the record fails with an error
// that names the field. Avro's types, including the logical types of Kafka Connect and Debezium, map to these Go
// types:
//
//	int, long, float, double   any numeric type that can hold the value exactly
//	decimal, big-decimal       *big.Rat, string, json.Number, a struct with UnmarshalText, or a number that can hold it
//	timestamp, date            time.Time in UTC, string, or an integer for the raw value
//	time of day, interval      time.Duration, string, or an integer
//	string, enum               string, or a type with UnmarshalText
//	bytes, fixed, uuid         []byte, [N]byte or string
//	record, array, map         struct or map, slice or array, map
//	null                       a pointer, slice or map
//	any type                   any
//
// T needs only the fields that your program uses. If a record's schema lacks one of T's fields, the field gets its
// default, or nil if it is a pointer. Otherwise decoding fails, so that a misspelled name isn't read as zero.
// Decoding always fails if the schema spells the name with different case or underscores. If a producer renames a
// field, it is found through the aliases in the producer's schema.
//
// # Unions
//
// For a union of several record types, use a struct with one pointer per type. Exactly one pointer will be set. A
// pointer is matched to a record type by its tag, or else by the name of the field or its Go type. An unmatched
// branch is an error, unless the struct has an untagged string field, which then receives the branch's name. To
// [Register] a union, pass a [Definition].
//
//	type Payload struct {
//		Deposited *Deposited
//		Paid      *Payment `avro:"bank.Withdrawn"`
//	}
//
// A field of type any receives the record under its full name, as in {"bank.Deposited": {"cents": 50}}. An ordinary
// struct accepts just one branch: the record named like its Go type, or else the only record whose fields fit. Other
// branches are errors.
//
// # Tag options
//
// A tag can have these options after the name:
//
//	default=VALUE              the value to use if the schema lacks the field; it must be the last option
//	alias=NAME                 a previous name of the field
//	omitzero                   the zero value stands for null, except when reading a key
//	inline                     treat a struct's fields as part of the enclosing struct
//	decimal(PRECISION,SCALE)   the logical type for [Register]; also date, uuid, timestamp-micros and so on
//
// A [Definition] must include every field of T. Its defaults and aliases work like those in tags, and its enums
// restrict the allowed symbols.
//
// # Writing
//
// Times are truncated to the schema's unit. Nothing else is rounded. Invalid UUIDs and times of day outside [0, 24h)
// are rejected, because other readers would fail on them. If the whole schema is "bytes", the data has no length
// prefix, as with Confluent's serializers.
func Avro[T any](opts ...Option) serde.Serde[T] {
	return newSerde[T](sr.TypeAvro, "avro", opts, func(o *options) (codec, error) {
		c := &avroCodec{goType: reflect.TypeFor[T]()}
		if err := (avro.Options{}).CheckTags(c.goType); err != nil {
			return nil, err
		}
		if o.definition != "" {
			return c, c.define(o)
		}
		c.own, c.underivable = avroOf[T](o.name)
		if c.underivable != nil {
			o.name = cmp.Or(o.name, c.goType.Name())
			c.underivable = fmt.Errorf("%w: correct the type, or give the serde a schema.Definition", c.underivable)
			if o.register {
				return nil, c.underivable
			}
			return c, nil
		}
		derived, err := avro.Parse(c.own.String())
		if err == nil {
			o.name = cmp.Or(o.name, derived.Label())
		}
		return c, err
	})
}

// avroOf derives the schema of a Go type. name can be "".
func avroOf[T any](name string) (*strict.Schema, error) {
	wrapper, err := strict.SchemaFor[struct{ Value T }](strict.WithName("LeatWrapper")) // SchemaFor takes only structs
	if err == nil && wrapper.Root().Fields[0].Type.Type != "record" {
		return wrapper.Root().Fields[0].Type.Schema()
	}
	if name == "" {
		return strict.SchemaFor[T]()
	}
	dot := strings.LastIndexByte(name, '.')
	return strict.SchemaFor[T](strict.WithName(name[dot+1:]), strict.WithNamespace(name[:max(0, dot)]))
}

// avroCodec maps a Go type directly to the schema from the registry.
//
// The usual approach is to resolve that schema against a schema derived from the Go type. But a derived schema has to
// guess: string or enum, int or long, milliseconds or microseconds. Resolution would reject a wrong guess in the
// first two cases, and silently misread the third. So the derived schema is used only for registering. It comes from
// a library that follows the specification strictly.
type avroCodec struct {
	goType reflect.Type
	// own is the schema to register, from the Definition or derived from the Go type. It is nil if none can be derived,
	// as for a field of type any. underivable then holds the reason.
	own         *strict.Schema
	underivable error
	defined     *avro.Type // nil without a Definition
}

func (c *avroCodec) define(o *options) (err error) {
	c.own, err = strict.Parse(o.definition)
	if err == nil {
		c.defined, err = avro.Parse(o.definition)
	}
	if err != nil {
		return fmt.Errorf("invalid schema.Definition: %w", err)
	}
	if field := c.defined.Lacks(c.goType); field != "" {
		return fmt.Errorf("%w: add it to the schema.Definition, or tag it with `avro:\"-\"`", errLostField(strconv.Quote(field)))
	}
	o.name = cmp.Or(o.name, c.defined.Label())
	return nil
}

func (c *avroCodec) definition() (definition, error) {
	if c.own == nil {
		return definition{}, c.underivable
	}
	return definition{text: c.own.String()}, nil
}

func (c *avroCodec) compare(t *schemas.Type, backward, forward bool) error {
	old, err := strict.Parse(t.Text)
	if err != nil {
		return nil // the old schema has references or is invalid, so leave the check to the registry
	}
	if backward {
		err = strict.CheckCompatibility(old, c.own)
	}
	if err == nil && forward {
		err = strict.CheckCompatibility(c.own, old)
	}
	return err
}

func (c *avroCodec) decoder(t *schemas.Type, key bool) (decoder, error) {
	return decoder(t.Avro.Decoder(c.goType, avro.Options{Key: key, Definition: c.defined})), nil
}

func (c *avroCodec) encoder(t *schemas.Type) (encoder, error) {
	encode, err := t.Avro.Encoder(c.goType, c.defined)
	return func(dst []byte, from any) ([]byte, error) {
		extended, err := encode(dst, from)
		if err != nil {
			return nil, err
		}
		return append(extended[:len(dst)], t.InRecord(extended[len(dst):])...), nil
	}, err
}
