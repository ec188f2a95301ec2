// Package shape describes the structure of a Go type as a serde stores it, and compares two such descriptions.
//
// Decoders for JSON and similar formats ignore unknown fields and leave missing ones empty. So if you rename a field,
// every stored value still decodes, but silently loses that field. An app's manifest records the shape of each stored
// type, so that the next deploy can detect such a change.
package shape

import (
	"encoding"
	"encoding/json/v2"
	"fmt"
	"hash/fnv"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leatlog/leat/internal/jsonfield"
	"github.com/leatlog/leat/internal/reflection"
)

// Shape is the structure of a type. The zero value means that nothing is known beyond the serde's name.
//
// Types use Go-like notation: any number of prefixes, followed by a basic type or a struct name. The prefixes are
// "*", "[]", "[3]", "map[string]", "quoted " for the option `json:",string"`, "custom " for a type that encodes
// itself, and "sealed " for an encrypted type. Each struct is described once, in Structs, so types can be recursive.
type Shape struct {
	Type    string             `json:"type,omitempty"`
	Structs map[string][]Field `json:"structs,omitempty"`
	// JSON is set if the type is decoded as in encoding/json, which matches names case-insensitively.
	JSON bool `json:"json,omitempty"`
}

// Field is a field of a struct. The fields of an embedded struct belong to the struct that embeds it.
type Field struct {
	// Name is the name in the encoding.
	Name string `json:"name"`
	Type string `json:"type"`
	// Number identifies a field of a protobuf message, whose name is not stored.
	Number int `json:"number,omitempty"`
	// Omit holds the tag options that omit empty values, such as omitempty.
	Omit string `json:"omit,omitempty"`
}

const custom, sealed = "custom ", "sealed "

// innermostFormat matches the format in the name of a serde, such as json in "pointer(json(main.Order))".
var innermostFormat = regexp.MustCompile(`^(?:\w+\()*(\w+)\(`)

// formatOf returns the format in the name of a serde, or "".
func formatOf(serde string) string {
	if match := innermostFormat.FindStringSubmatch(serde); match != nil {
		return match[1]
	}
	return ""
}

// Of returns the shape of t as the named serde stores it. The serde's name selects the rules:
//
//   - "json(...)": the rules of encoding/json.
//   - "proto(...)": the field numbers and types in the message descriptor.
//   - "avro(...)", or any other word: the exported fields, named by the struct tags with that key.
//
// If a field lacks the tag, or the serde's name has a different form, Of can't know how the serde identifies the
// field. It then records both the Go name and the JSON name.
func Of(t reflect.Type, serde string) Shape {
	d := newDescriber(serde)
	s := Shape{Type: strings.TrimLeft(d.describe(t), "*"), JSON: d.format == "json"} // an outer pointer doesn't matter, because a serde never sees nil
	if len(d.structs) > 0 {
		s.Structs = d.structs
	} else if !s.JSON {
		return Shape{}
	}
	return s
}

type describer struct {
	format  string
	structs map[string][]Field
	names   map[any]string        // of the structs, by their reflect.Type or protoreflect.FullName
	open    map[reflect.Type]bool // non-struct types being described, to detect recursion
	decodes bool                  // describe how values are decoded, ignoring how they are encoded
}

func newDescriber(serde string) *describer {
	return &describer{format: formatOf(serde), structs: map[string][]Field{}, names: map[any]string{}, open: map[reflect.Type]bool{}}
}

func (d *describer) describe(t reflect.Type) string {
	if strings.HasPrefix(d.format, "proto") && !strings.Contains(d.format, "json") && reflection.Implements[proto.Message](t) {
		return d.message(reflect.New(t).Interface().(proto.Message).ProtoReflect().Descriptor())
	}
	if t.Kind() == reflect.Struct && t.NumField() > 0 && t.Field(0).Tag.Get("leat") == "sealed" { // personal.Data[T] exposes T through a field of type [0]*T
		outer := d.format
		defer func() { d.format = outer }()
		d.format = "json"
		return sealed + d.describe(t.Field(0).Type.Elem().Elem())
	}
	if d.encodesItself(t) || (d.decodes && decodesItself(t)) {
		return custom + d.structure(t) // most such methods encode the exported fields in some way
	}
	return d.structure(t)
}

func (d *describer) encodesItself(t reflect.Type) bool {
	if d.format == "json" {
		// Stores hold any other type with only AppendText as its fields, and existing manifests describe it that way.
		needsAppendText := reflection.Implements[encoding.TextAppender](t) && jsonfield.HasUnexportedData(t)
		return reflection.Implements[json.Marshaler](t) || reflection.Implements[json.MarshalerTo](t) ||
			reflection.Implements[encoding.TextMarshaler](t) || needsAppendText
	}
	return t.Kind() == reflect.Struct &&
		(reflection.Implements[encoding.BinaryMarshaler](t) || reflection.Implements[encoding.TextMarshaler](t))
}

func (d *describer) structure(t reflect.Type) string {
	if t.Kind() == reflect.Struct {
		name := t.String()
		if t.Name() == "" {
			name = "struct"
		}
		return d.define(t, name, func() []Field { return d.fields(t) })
	}
	if t.Name() != "" { // only a named type can contain itself, as in "type Tree map[string]Tree"
		if d.open[t] {
			return "itself"
		}
		d.open[t] = true
		defer delete(d.open, t)
	}
	switch t.Kind() {
	case reflect.Pointer:
		return "*" + d.describe(t.Elem())
	case reflect.Slice:
		if element := d.describe(t.Elem()); element != "uint8" {
			return "[]" + element
		}
		return "bytes"
	case reflect.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), d.describe(t.Elem()))
	case reflect.Map:
		key := basic(t.Key())
		writesText := reflection.Implements[encoding.TextMarshaler](t.Key()) || reflection.Implements[encoding.TextAppender](t.Key())
		if key != "string" && writesText {
			key = "text"
		}
		return "map[" + key + "]" + d.describe(t.Elem())
	}
	return basic(t)
}

func basic(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Int:
		return "int64"
	case reflect.Uint:
		return "uint64"
	case reflect.Interface:
		return "any"
	}
	return t.Kind().String()
}

// define returns the name of a struct in the shape, and adds the struct if it is new.
func (d *describer) define(id any, name string, fields func() []Field) string {
	if known, ok := d.names[id]; ok {
		return known
	}
	unique := name
	for n := 2; d.structs[unique] != nil; n++ {
		unique = fmt.Sprintf("%s#%d", name, n)
	}
	d.names[id] = unique
	d.structs[unique] = []Field{}
	open := d.open
	d.open = map[reflect.Type]bool{} // recursion through a struct stops at the struct's name
	d.structs[unique] = append(d.structs[unique], fields()...)
	d.open = open
	return unique
}

// fields returns the stored fields of a struct.
func (d *describer) fields(t reflect.Type) (fields []Field) {
	for _, f := range jsonfield.Declared(t, d.format) {
		field := Field{Name: f.Name, Type: d.describe(f.Go.Type)}
		if inJSON := jsonfield.Parse(f.Go, "json").Name; !f.Named && inJSON != f.Name {
			field.Name += "/" + inJSON // the serde may use either name
		}
		for _, option := range f.Options {
			if option == "string" {
				field.Type = "quoted " + field.Type
			} else if strings.HasPrefix(option, "omit") {
				field.Omit += option
			}
		}
		fields = append(fields, field)
	}
	return fields
}

func (d *describer) message(m protoreflect.MessageDescriptor) string {
	return d.define(m.FullName(), string(m.FullName()), func() (fields []Field) {
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			field := Field{Name: string(f.Name()), Number: int(f.Number())}
			if f.IsMap() {
				field.Type = "map[" + f.MapKey().Kind().String() + "]"
				f = f.MapValue()
			} else if f.IsList() {
				field.Type = "[]"
			}
			if f.Message() != nil {
				field.Type += d.message(f.Message())
			} else {
				field.Type += f.Kind().String()
			}
			fields = append(fields, field)
		}
		slices.SortFunc(fields, func(a, b Field) int { return a.Number - b.Number }) // protobuf encodes fields in this order
		return fields
	})
}

var prefixes = regexp.MustCompile(`^(?:\*|quoted |custom |sealed |(?:map)?\[[^\]]*\])*`)

// split returns the prefixes of a type, and the basic type or struct that follows them.
func split(t string) (prefix, base string) {
	prefix = prefixes.FindString(t)
	return prefix, t[len(prefix):]
}

// Sum returns a checksum of the shape. It does not depend on the names of structs.
func (s Shape) Sum() uint32 {
	sum := fnv.New32a()
	s.write(sum, s.Type, map[string]int{})
	return sum.Sum32()
}

func (s Shape) write(w io.Writer, t string, numbers map[string]int) {
	prefix, base := split(t)
	fields, isStruct := s.Structs[base]
	switch {
	case !isStruct:
		fmt.Fprint(w, t, ";")
	case numbers[base] > 0:
		fmt.Fprint(w, prefix, numbers[base], ";")
	default:
		numbers[base] = len(numbers) + 1
		fmt.Fprint(w, prefix, "{")
		for _, f := range fields {
			fmt.Fprintf(w, "%q %d %s ", f.Name, f.Number, f.Omit)
			s.write(w, f.Type, numbers)
		}
		fmt.Fprint(w, "}")
	}
}
