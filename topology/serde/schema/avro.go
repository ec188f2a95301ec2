package schema

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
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
// With a [Definition], records are resolved against that schema by the rules of the Avro specification.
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
		return &avroCodec{own: own, defined: o.definition != ""}, nil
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

// edit returns a copy of a schema that a match has changed, or the schema itself if it has changed nothing.
func (c *avroCodec) edit(s *avro.Schema, m *avroMatch) (*avro.Schema, error) {
	root := s.Root().ExpandReferences()
	if err := m.types(nil, c.own.Root().ExpandReferences(), root); err != nil || !m.changed {
		return s, err
	}
	return root.Schema()
}

func (c *avroCodec) decoder(t *schemas.Type, key bool) (decoder, error) {
	written, err := t.Avro()
	if err != nil {
		return nil, err
	}
	var m avroMatch
	resolved, err := c.edit(written, &m)
	if c.defined {
		resolved, err = c.own, nil
	}
	if err == nil && resolved != written {
		resolved, err = avro.Resolve(written, resolved)
	}
	if err != nil {
		return nil, err
	}
	skip := []avro.Opt{avro.SkipUnknown()}
	return func(data []byte, to any) error {
		if key && len(m.extra) > 0 {
			if err := checkAvroKey(written, m.extra, data); err != nil {
				return err
			}
		}
		return schemas.DecodeAvro(resolved, data, to, skip...)
	}, nil
}

// checkAvroKey returns an error unless the fields that the Go type lacks have their defaults.
func checkAvroKey(written *avro.Schema, extra []avroField, data []byte) error {
	var whole any
	if err := schemas.DecodeAvro(written, data, &whole); err != nil {
		return err
	}
	for _, f := range extra {
		if !hasOnly(whole, f.path, f.standard) {
			return errKeyField(fieldName(f.path))
		}
	}
	return nil
}

// hasOnly reports whether everything at a path is null or has a value. "*" stands for the elements of an array or a map.
func hasOnly(v any, path []string, want any) bool {
	if len(path) == 0 {
		return v == nil || reflect.DeepEqual(v, want)
	}
	switch v := v.(type) {
	case []any:
		return !slices.ContainsFunc(v, func(element any) bool { return !hasOnly(element, path[1:], want) })
	case map[string]any:
		for name, element := range v {
			if (path[0] == name || path[0] == "*") && !hasOnly(element, path[1:], want) {
				return false
			}
		}
	}
	return true
}

func (c *avroCodec) encoder(t *schemas.Type) (encoder, error) {
	whole, err := t.Avro()
	if err != nil {
		return nil, err
	}
	part, err := c.edit(whole, &avroMatch{writes: true})
	if err != nil {
		return nil, err
	}
	if part == whole {
		return func(dst []byte, from any) ([]byte, error) { return whole.AppendEncode(dst, from) }, nil
	}
	// The library encodes a struct only if it has all fields. Resolution adds the defaults of the others.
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

// avroMatch walks the schema of a Go type and one from the registry, and edits the latter. For reading, it adds the aliases and
// defaults of the Go type. For writing, it removes the fields that the Go type lacks.
type avroMatch struct {
	writes  bool
	changed bool
	extra   []avroField // that the Go type lacks
}

// avroField is a field with its default, or nil.
type avroField struct {
	path     []string
	standard any
}

func fieldName(path []string) string { return fmt.Sprintf("%.200q", strings.Join(path, ".")) }

// avroClasses has equal numbers for the kinds that can hold the same Go values.
var avroClasses = map[string]int{
	"null": 1, "boolean": 2, "int": 3, "long": 3, "float": 4, "double": 4, "string": 5, "bytes": 5, "enum": 5, "fixed": 5,
	"array": 6, "map": 7, "record": 8, "error": 8,
}

func branchesOf(n *avro.SchemaNode) (branches []*avro.SchemaNode) {
	for i := range n.Branches {
		branches = append(branches, &n.Branches[i])
	}
	if branches == nil {
		return []*avro.SchemaNode{n}
	}
	return branches
}

// counterpart returns the branch of other that holds values of own, or nil.
func counterpart(own, other *avro.SchemaNode) (found *avro.SchemaNode) {
	for _, branch := range branchesOf(other) {
		// A class of 0 is the name of a record that contains itself. It is compared where it is defined.
		a, b := avroClasses[own.Type], avroClasses[branch.Type]
		fits := a == b || a == avroClasses["long"] && b == avroClasses["double"] || a*b == 0 && (a+b == avroClasses["record"])
		if fits && (found == nil || own.Name != "" && branch.Name == own.Name) {
			found = branch
		}
	}
	return found
}

func (m *avroMatch) types(path []string, owns, others *avro.SchemaNode) (err error) {
	for _, own := range branchesOf(owns) {
		switch other := counterpart(own, others); {
		case other == nil && m.writes && own.Type == "null":
			err = fmt.Errorf("field %s can be nil in the Go type, but not null in the schema", fieldName(path))
		case other == nil && m.writes:
			err = fmt.Errorf("field %s has the type %s in Go and %s in the schema", fieldName(path), own.Type, others.Type)
		case m.writes && avroClasses[own.Type] == avroClasses["long"] && own.LogicalType != "" && other.LogicalType == "":
			err = fmt.Errorf("field %s is a time in Go and a plain %s in the schema", fieldName(path), other.Type)
		case other == nil || own.Type != other.Type: // decoding reports a wrong type, and only for the records that have it
		case own.Type == "array":
			err = m.types(append(slices.Clip(path), "*"), own.Items, other.Items)
		case own.Type == "map":
			err = m.types(append(slices.Clip(path), "*"), own.Values, other.Values)
		case own.Type == "record":
			err = m.fields(path, own, other)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *avroMatch) fields(parent []string, own, other *avro.SchemaNode) error {
	used := map[string]bool{}
	var added []avro.SchemaField
	var failed []error
	for _, f := range own.Fields {
		path := append(slices.Clip(parent), f.Name)
		i := slices.IndexFunc(other.Fields, func(g avro.SchemaField) bool { return g.Name == f.Name })
		if i < 0 && !m.writes {
			if i = slices.IndexFunc(other.Fields, func(g avro.SchemaField) bool { return slices.Contains(f.Aliases, g.Name) }); i >= 0 {
				g := &other.Fields[i]
				g.Name, g.Aliases, m.changed = f.Name, []string{g.Name}, true
			}
		}
		switch used[f.Name] = true; {
		case i >= 0:
			failed = append(failed, m.types(path, &f.Type, &other.Fields[i].Type))
		case m.writes:
			failed = append(failed, errLostField(fieldName(path)))
		case !f.HasDefault:
			failed = append(failed, fmt.Errorf("its schema lacks field %s: check the name, make the field a pointer, or give it a default", fieldName(path)))
		case f.Default != nil:
			added, m.changed = append(added, f), true
		}
	}
	other.Fields = append(slices.DeleteFunc(other.Fields, func(g avro.SchemaField) bool {
		if used[g.Name] {
			return false
		}
		path := append(slices.Clip(parent), g.Name)
		if m.extra = append(m.extra, avroField{path, g.Default}); m.writes && !g.HasDefault {
			failed = append(failed, errNeededField(fieldName(path)))
		}
		m.changed = m.changed || m.writes
		return m.writes
	}), added...)
	return cmp.Or(failed...)
}
