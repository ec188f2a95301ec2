package schema

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/topology/serde"
)

// OneOf returns a serde for a topic with several event types. T is a struct with one pointer field per type, exactly
// one of which is set. Pass a serde from [Avro], [Protobuf] or [JSON] for each type:
//
//	type OrderEvent struct {
//		Placed    *Placed
//		Cancelled *Cancelled
//	}
//
//	schema.OneOf[OrderEvent](schema.Avro[Placed](), schema.Avro[Cancelled]())
//
// Records are matched to types by [Name]. A record of an unknown type is an error, unless T has a string field, which
// then receives the type's name. Such a value can be read but not written.
//
// By default, each type has its own subject (see [Subject]). With [TopicName], the types share one schema: an Avro
// union, or a protobuf file with several messages.
func OneOf[T any](types ...interface{ Name() string }) serde.Serde[T] {
	t := reflect.TypeFor[T]()
	s := &set{name: fmt.Sprintf("oneof(%v)", t), oneOf: true, other: -1}
	s.err = s.addTypes(t, types)
	return &typed[T]{set: s}
}

func (s *set) addTypes(t reflect.Type, types []interface{ Name() string }) error {
	if t.Kind() != reflect.Struct || len(types) == 0 {
		return errors.New("OneOf needs a struct with a pointer field for each type, and the serdes of these types")
	}
	for _, given := range types {
		one, _ := serde.SchemaOf(given).(*set)
		if one == nil || one.oneOf {
			return errors.New("OneOf has a serde that is not from Avro, Protobuf or JSON of package schema: remove it")
		}
		if one.err != nil {
			return fmt.Errorf("%s: %w", one.name, one.err)
		}
		m := *one.members[0]
		m.inOneOf = true
		m.field = -1
		if m.subject == nil {
			m.subject = TopicRecordName
		}
		if slices.ContainsFunc(s.members, func(other *member) bool { return other.name == m.name && other.format == m.format }) {
			return fmt.Errorf("two types have the name %q: use Name", m.name)
		}
		s.members = append(s.members, &m)
	}
	for i := range t.NumField() {
		f := t.Field(i)
		j := slices.IndexFunc(s.members, func(m *member) bool {
			return m.field < 0 && f.Type.Kind() == reflect.Pointer && (f.Type == m.goType || f.Type.Elem() == m.goType)
		})
		switch {
		case f.IsExported() && j >= 0:
			s.members[j].field = i
		case f.IsExported() && f.Type.Kind() == reflect.String && s.other < 0:
			s.other = i
		default:
			return fmt.Errorf("field %s is not an exported pointer to one of the types of OneOf: add its serde, or remove the field", f.Name)
		}
	}
	if i := slices.IndexFunc(s.members, func(m *member) bool { return m.field < 0 }); i >= 0 {
		return fmt.Errorf("%v has no field for %v: add a pointer to it", t, s.members[i].goType)
	}
	return nil
}

// pointerIn returns a pointer to the member's value in a OneOf struct field, allocating the value if needed.
func (m *member) pointerIn(field reflect.Value) any {
	if field.Type() == m.goType { // a protobuf member's Go type is itself a pointer
		return field.Addr().Interface()
	}
	if field.IsNil() {
		field.Set(reflect.New(m.goType))
	}
	return field.Interface()
}

func (s *set) decodeField(r *reader, t *schemas.Type, data []byte, to any) error {
	fields := reflect.ValueOf(to).Elem()
	if r.member == nil {
		fields.Field(s.other).SetString(cmp.Or(t.Name, "(no name)"))
		return nil
	}
	return r.decode(data, r.member.pointerIn(fields.Field(r.member.field)))
}

// chosen returns the member that is set in a OneOf struct, and a pointer to its value.
func (s *set) chosen(from any) (chosen *member, pointer any, err error) {
	fields := reflect.ValueOf(from).Elem()
	count := 0
	for _, m := range s.members {
		if field := fields.Field(m.field); !field.IsNil() {
			chosen = m
			pointer = m.pointerIn(field)
			count++
		}
	}
	if count != 1 {
		return nil, nil, fmt.Errorf("%d pointers of the value are set: set exactly one", count)
	}
	return chosen, pointer, nil
}
