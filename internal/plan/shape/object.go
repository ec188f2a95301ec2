package shape

import (
	"encoding/json/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/reflection"
)

// deepest and mostObjects limit an [Object]'s depth and size, since recursive types would otherwise expand forever.
const deepest, mostObjects = 6, 200

// Object describes a struct into which a JSON object is decoded.
type Object struct {
	// Prefix is the path from the whole value to the object, such as "order.customer.". It is "" for the whole value.
	Prefix  string
	Members []Member
}

// Member is a field of an [Object].
type Member struct {
	Name string
	Kind Kind
	// Optional is set for a pointer, a map, an interface, and a field that is left out when it is empty.
	Optional bool
	// Object is nil unless the field is a struct, or a pointer to or a list of structs.
	Object *Object
}

// Kind is the type of a JSON value.
type Kind uint8

// The kinds.
const (
	NullKind Kind = iota
	StringKind
	NumberKind
	BoolKind
	ArrayKind
	ObjectKind
)

// IndexOf returns the index of the field into which a JSON member is decoded, or -1. Like encoding/json, it prefers
// an exact match but accepts a case-insensitive one.
func (o *Object) IndexOf(name string) int {
	if i := slices.IndexFunc(o.Members, func(m Member) bool { return m.Name == name }); i >= 0 {
		return i
	}
	return slices.IndexFunc(o.Members, func(m Member) bool { return strings.EqualFold(m.Name, name) })
}

var (
	// plainJSON matches the names of serdes that decode a whole value as JSON, without an envelope.
	plainJSON = regexp.MustCompile(`^(?:pointer\()?json\(`)
	// containers matches a type's leading pointer, slice and array prefixes.
	containers = regexp.MustCompile(`^(?:\*|\[\d*\])*`)
)

// ObjectOf returns the fields that a serde with the given name decodes into a type. It returns nil unless the serde decodes
// plain JSON into a struct. It doesn't look into a type that decodes itself, because such a type can know several names for a field.
func ObjectOf(t reflect.Type, serde string) *Object {
	if !plainJSON.MatchString(serde) {
		return nil
	}
	d := newDescriber("json()")
	d.decodes = true
	left := mostObjects
	var objectOf func(t, prefix string, depth int) *Object
	objectOf = func(t, prefix string, depth int) *Object {
		fields := d.structs[containers.ReplaceAllString(t, "")]
		if len(fields) == 0 || depth == deepest || left == 0 {
			return nil
		}
		left--
		o := &Object{Prefix: prefix}
		for _, f := range fields {
			optional := f.Omit != "" || f.Type == "any" || strings.HasPrefix(strings.TrimPrefix(f.Type, "quoted "), "*") || strings.HasPrefix(f.Type, "map[")
			inner := objectOf(f.Type, prefix+f.Name+".", depth+1)
			o.Members = append(o.Members, Member{Name: f.Name, Kind: d.kindOf(f.Type), Optional: optional, Object: inner})
		}
		return o
	}
	return objectOf(d.describe(t), "", 0)
}

// kindOf returns the JSON type for a required field's type. Most types that encode themselves, such as time.Time, are strings.
func (d *describer) kindOf(t string) Kind {
	switch {
	case d.structs[t] != nil:
		return ObjectKind
	case t == "bool":
		return BoolKind
	case strings.HasPrefix(t, "["):
		return ArrayKind
	case strings.HasPrefix(t, "int"), strings.HasPrefix(t, "uint"), strings.HasPrefix(t, "float"):
		return NumberKind
	}
	return StringKind
}

func decodesItself(t reflect.Type) bool {
	return reflection.Implements[json.Unmarshaler](t) || reflection.Implements[json.UnmarshalerFrom](t)
}
