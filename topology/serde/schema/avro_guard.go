package schema

import (
	"reflect"

	"github.com/twmb/avro"

	"github.com/leatlog/leat/internal/kafka/schemas"
)

// avroGuard finds the values at a place of a schema that the library would decode without an error, although the Go type cannot
// hold them. Guards have the shape of their schema, so those of a recursive one form a cycle. A nil guard accepts everything.
type avroGuard struct {
	// inner has the guards for the fields of a record or the branches of a union, by their names. elements is for an array or a map.
	inner    map[string]*avroGuard
	elements *avroGuard
	// ifNull is the error for a null, or nil.
	ifNull error
	// refusal is the error for every value but allowed, or nil.
	refusal error
	allowed any
}

// check returns an error if the guard refuses a part of data. It decodes data for that, so only schemas that need a guard have one.
func (g *avroGuard) check(s *avro.Schema, data []byte) error {
	if g == nil {
		return nil
	}
	var whole any
	if err := schemas.DecodeAvro(s, data, &whole, avro.TaggedUnions()); err != nil {
		return err
	}
	return g.checkValue(whole)
}

func (g *avroGuard) checkValue(v any) error {
	switch {
	case g == nil:
		return nil
	case g.refusal != nil && !reflect.DeepEqual(v, g.allowed):
		return g.refusal
	}
	switch v := v.(type) {
	case nil:
		return g.ifNull
	case []any:
		for _, element := range v {
			if err := g.elements.checkValue(element); err != nil {
				return err
			}
		}
	case map[string]any:
		for name, element := range v {
			inner := g.elements
			if inner == nil {
				inner = g.inner[name]
			}
			if err := inner.checkValue(element); err != nil {
				return err
			}
		}
	}
	return nil
}

// defaultOf returns the default of a field as a guard sees it in data, or nil if it has none.
func defaultOf(f avro.SchemaField) (any, error) {
	if f.Default == nil {
		return nil, nil
	}
	s, err := (&avro.SchemaNode{Type: "record", Name: "LeatWrapper", Fields: []avro.SchemaField{f}}).Schema()
	if err != nil {
		return nil, err
	}
	var record map[string]any
	data, err := s.Encode(map[string]any{})
	if err == nil {
		err = schemas.DecodeAvro(s, data, &record, avro.TaggedUnions())
	}
	return record[f.Name], err
}
