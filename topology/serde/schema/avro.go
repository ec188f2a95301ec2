package schema

import (
	"cmp"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	strict "github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/internal/kafka/avro"
	"github.com/leatlog/leat/internal/kafka/schemas"
	"github.com/leatlog/leat/topology/serde"
)

// Avro returns the serde for Avro data. T is a struct, or a basic type such as the string of a key.
//
//	type Order struct {
//		ID       string    `avro:"id"`
//		Price    *big.Rat  `avro:"price"`
//		Placed   time.Time `avro:"placed"`
//		Coupon   *string   `avro:"coupon"`
//		Currency string    `avro:"currency,default=EUR"`
//	}
//
// A value arrives unchanged, or its record is an error that names the field. These Go types hold the types of Avro, and those of
// Kafka Connect and Debezium:
//
//	int, long, float, double   any type of number, as long as it holds the value exactly
//	decimal, big-decimal       *big.Rat, string, json.Number, a struct with UnmarshalText, or a number that holds it
//	timestamp, date            time.Time in UTC, string, or an integer for the number in the data
//	time of day, interval      time.Duration, string, or an integer
//	string, enum               string, or a type with UnmarshalText
//	bytes, fixed, uuid         []byte, [N]byte or string
//	record, array, map         struct or map, slice or array, map
//	null                       a pointer, slice or map
//	any type                   any
//
// T needs only the fields that the program uses. A field that the schema of a record lacks gets its default, and a pointer is nil. For
// any other field that is an error, so that a misspelled name does not read as zero. It is always an error if the schema has the name with
// other case or underscores. A field that a producer has renamed is found by the aliases in its schema.
//
// For a union of several records, use a struct with a pointer for each. Exactly one of them is set. A pointer gets the record that
// is named by its tag, or else by the name of the field or of its Go type. Any other branch is an error, unless the struct has a
// string field without a tag, which then gets the branch's name. To [Register] a union, pass a [Definition].
//
//	type Payload struct {
//		Deposited *Deposited
//		Paid      *Payment `avro:"bank.Withdrawn"`
//	}
//
// A field of type any gets such a record under its full name, as in {"bank.Deposited": {"cents": 50}}. An ordinary struct holds
// the record with the name of its Go type, or else the only one whose fields fit, and the other records are errors.
//
// A tag can have these options after the name:
//
//	default=VALUE              the value if the schema lacks the field; it must be the last option
//	alias=NAME                 another name that the field has had
//	omitzero                   the zero value stands for null, except in a key that is read
//	inline                     the fields of a struct belong to the struct around it
//	decimal(PRECISION,SCALE)   the type that [Register] gives the field; also date, uuid, timestamp-micros and the like
//
// If the whole schema is bytes, a record has no length in front of them, as with Confluent's serializers.
//
// Writing cuts a time to the unit of the schema, and rounds nothing else. It refuses a uuid that is none, and a time of day that is
// negative or has 24 hours, because other readers would fail.
//
// A [Definition] must have every field of T. Its defaults and aliases count like those of tags, and its enums limit the symbols.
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

// avroCodec reads and writes a Go type directly with the schema from the registry.
//
// The usual way is to resolve that schema against the one of the Go type. But a derived schema has to guess: string or enum, int or
// long, milliseconds or microseconds. Resolution would refuse the first two, and silently misread the third. So the schema of the Go
// type is only for registering. It comes from a library that follows the specification strictly.
type avroCodec struct {
	goType reflect.Type
	// own is nil if the Go type has no schema, as with a field of type any. underivable then says why.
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
		return nil // it has references or flaws, so only the registry can tell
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
