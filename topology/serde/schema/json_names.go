package schema

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/leatlog/leat/internal/schema/exact"
)

// nameCheck detects near misses, such as a field CustomerID that the JSON schema calls customer_id. Such a field
// would be zero in every record, as if the producer had omitted it. The map records what has been checked, because
// types and schemas can be recursive.
type nameCheck map[typeAndSchema]bool

type typeAndSchema struct {
	goType reflect.Type
	schema *jsonschema.Schema
}

// value checks a Go type against its schema, which can be nil.
func (c nameCheck) value(path []string, t reflect.Type, s *jsonschema.Schema) (err error) {
	if s == nil || c[typeAndSchema{t, s}] {
		return nil
	}
	c[typeAndSchema{t, s}] = true
	switch t.Kind() {
	case reflect.Pointer:
		return c.value(path, t.Elem(), s)
	case reflect.Slice, reflect.Array:
		for _, part := range applying(s) {
			err = cmp.Or(err, c.value(append(slices.Clip(path), "*"), t.Elem(), itemsOf(part)))
		}
	case reflect.Struct:
		properties := map[string]*jsonschema.Schema{}
		for _, part := range applying(s) {
			maps.Copy(properties, part.Properties)
		}
		return c.fields(path, exact.FieldsOf(t), properties)
	}
	return err
}

func (c nameCheck) fields(parent []string, fields exact.Fields, properties map[string]*jsonschema.Schema) error {
	names := slices.Sorted(maps.Keys(properties))
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		path := append(slices.Clip(parent), field)
		own := slices.IndexFunc(names, func(name string) bool { return fields.Match(name) == field })
		similar := slices.IndexFunc(names, func(name string) bool { return fields.Match(name) == "" && exact.SimilarNames(name, field) })
		if own >= 0 {
			if err := c.value(path, fields[field], cmp.Or(properties[field], properties[names[own]])); err != nil {
				return err
			}
		} else if similar >= 0 {
			return fmt.Errorf("field %s is not in the schema, but %.100q is: put the right name into its tag, or add a field for that one too",
				fieldName(path), names[similar])
		}
	}
	return nil
}
