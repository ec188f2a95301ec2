// Package jsonfield lists a struct's fields according to the rules of encoding/json.
//
// There are three levels, each building on the previous one: [Parse] reads one field's tag, [Declared] replaces
// embedded structs with their fields, and [Visible] resolves conflicts between fields with the same name.
//
// The package ignores marshal methods, and accepts malformed tag names as written. The Avro code doesn't use it,
// because Avro has different rules for tags, embedding and conflicts.
package jsonfield

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
)

// Field is a struct field with its parsed tag.
type Field struct {
	// Go is the field's declaration.
	Go reflect.StructField
	// Name is the name in the encoding. Named is set if it comes from the tag.
	Name  string
	Named bool
	// Options are the parts of the tag after the name, such as "omitempty".
	Options []string
	// Excluded is set by the tag "-".
	Excluded bool
	// Embedded is the struct type if the field embeds a struct or a pointer to a struct. Otherwise it is nil.
	Embedded reflect.Type
	// Index is the path to the field through the embedded structs that enclose it, for reflect.Value.FieldByIndex.
	Index []int
}

// Parse reads a field's tag. key is "json", or the tag key of a format that follows the same rules.
func Parse(f reflect.StructField, key string) Field {
	tag := f.Tag.Get(key)
	parts := strings.Split(tag, ",")
	field := Field{Go: f, Name: cmp.Or(parts[0], f.Name), Named: parts[0] != "", Options: parts[1:], Excluded: tag == "-"}
	field.Index = f.Index
	if f.Anonymous {
		field.Embedded = structOf(f.Type)
	}
	return field
}

// structOf returns the struct type that t is or points to, or nil.
func structOf(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	return t
}

// Ignored reports whether the encoding leaves the field out. An unexported embedded struct is not ignored, because it
// can have exported fields.
func (f Field) Ignored() bool {
	reachable := f.Go.IsExported() || f.Embedded != nil
	return f.Excluded || !reachable
}

// HasUnexportedData reports whether t is a struct with data that the encoding can reach only through a marshal method.
func HasUnexportedData(t reflect.Type) bool {
	if t.Kind() != reflect.Struct {
		return false
	}
	for declared := range t.Fields() {
		f := Parse(declared, "json")
		isPadding := declared.Name == "_" || declared.Type.Size() == 0
		if f.Ignored() && !f.Excluded && !isPadding {
			return true
		}
	}
	return false
}

// Promotes reports whether the field is an embedded struct whose fields are encoded as fields of the outer struct.
func (f Field) Promotes() bool { return f.Embedded != nil && !f.Named }

// Declared returns a struct's fields in declaration order, with promoted fields in place of their embedded struct. It
// includes fields that are hidden by another field with the same name, and doesn't interpret the "embed" option.
//
// Leat uses this list to detect changes to stored types. If Declared's behavior changes, apps will reject their
// existing data.
func Declared(t reflect.Type, key string) []Field { return flatten(t, key, Field.Promotes, nil) }

// flatten lists the fields of t, descending into the fields for which inline returns true. outer lists the enclosing
// structs, to detect cycles.
func flatten(t reflect.Type, key string, inline func(Field) bool, outer []reflect.Type) (fields []Field) {
	if slices.Contains(outer, t) {
		return nil
	}
	for declared := range t.Fields() {
		f := Parse(declared, key)
		switch {
		case f.Ignored():
		case inline(f):
			for _, promoted := range flatten(structOf(declared.Type), key, inline, append(slices.Clip(outer), t)) {
				promoted.Index = slices.Concat(f.Index, promoted.Index)
				fields = append(fields, promoted)
			}
		default:
			fields = append(fields, f)
		}
	}
	return fields
}

// Visible returns the fields that encoding/json reads and writes. The outermost fields come first, which is the order
// that the decoder uses for case-insensitive matches. A map with the "embed" option, which collects unknown members,
// is listed like an ordinary field.
func Visible(t reflect.Type) (visible []Field) {
	all := flatten(t, "json", Field.inlined, nil)
	slices.SortStableFunc(all, func(a, b Field) int { return cmp.Compare(len(a.Index), len(b.Index)) })
	for i, f := range all {
		if !slices.ContainsFunc(all[:i], f.hiddenBy) && !slices.ContainsFunc(all[i+1:], f.hiddenBy) {
			visible = append(visible, f)
		}
	}
	return visible
}

// inlined reports whether f is a struct whose fields are encoded in the outer object, through either Go embedding or
// the "embed" option.
func (f Field) inlined() bool {
	byOption := !f.Named && slices.Contains(f.Options, "embed") && structOf(f.Go.Type) != nil
	return f.Promotes() || byOption
}

// hiddenBy reports whether f loses a name conflict with other. The shallower field wins. At equal depth, a field
// named by its tag wins. In a tie, both fields are hidden.
func (f Field) hiddenBy(other Field) bool {
	switch {
	case other.Name != f.Name:
		return false
	case len(other.Index) != len(f.Index):
		return len(other.Index) < len(f.Index)
	}
	return other.Named || !f.Named
}
