package serde

import (
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"
)

// jsonType describes a Go type for the fast path of [JSON].
//
// # The problem
//
// A job that reads JSON events spends most of its time in encoding/json, which supports many options and keeps track of
// enough to explain every error. Nearly all events need none of that: they are valid, and consist of structs, strings,
// numbers and times.
//
// # The rule
//
// The fast path handles only such ordinary cases, and encoding/json decides about all others:
//
//   - An unusual part of a type is passed to encoding/json each time, and the rest of the value stays on the fast
//     path. Examples are a type with its own MarshalJSON, an interface, and a struct with the option "string".
//   - If the fast path meets unusual data, it gives up. The caller discards the partial result, and passes the whole
//     record to encoding/json. Examples are every kind of error, a field that appears twice, invalid UTF-8, and deep nesting.
//
// # Invariants
//
//   - If the fast path succeeds, encoding/json would succeed too, with the same value or the same bytes. Keys and stored
//     state depend on this, and FuzzJSON checks it. Giving up is always correct, only slower.
//   - The fast path never reports an error, so all messages are those of encoding/json.
//   - It decodes only into zero values, so it needs none of the rules for merging into an existing value.
//   - The decoder writes through unsafe pointers, because reflect.Value is too slow. But no address depends on the input:
//     the offsets of fields are constants of the type, and package reflect allocates and indexes slices and maps.
//
// # Rejected designs
//
// The libraries that replace encoding/json differ from it in corner cases, and the best of them is slow to compile and adds
// megabytes to each program. See docs/contributing/decisions/json.md.
type jsonType struct {
	typ  reflect.Type
	kind jsonKind
	bits int       // of a number
	elem *jsonType // of a pointer, slice or map
	// fields are those of a struct, in the order of the encoding. byName has their indexes by their names in lower case.
	fields []jsonField
	byName map[string]int
}

type jsonKind uint8

const (
	jsonOther jsonKind = iota // encoding/json handles it
	jsonBool
	jsonInt
	jsonUint
	jsonFloat
	jsonString
	jsonTime
	jsonPointer
	jsonSlice
	jsonMap
	jsonStruct
)

type jsonField struct {
	label               string // as it is encoded, with the quotes and the colon
	index               []int  // for reflect.Value.FieldByIndex
	offset              uintptr
	typ                 *jsonType
	omitEmpty, omitZero bool
}

// The limits of the fast path.
const (
	maxJSONDepth  = 100
	maxJSONFields = 256
)

// jsonTypes has the types that are described so far. A recursive type finds itself here.
type jsonTypes map[reflect.Type]*jsonType

func (known jsonTypes) describe(t reflect.Type) *jsonType {
	if d := known[t]; d != nil {
		return d
	}
	d := &jsonType{typ: t}
	known[t] = d
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		d.kind = jsonTime
	case hasOwnJSON(t):
	case kind == reflect.Bool:
		d.kind = jsonBool
	case kind >= reflect.Int && kind <= reflect.Int64:
		d.kind, d.bits = jsonInt, t.Bits()
	case kind >= reflect.Uint && kind <= reflect.Uint64:
		d.kind, d.bits = jsonUint, t.Bits()
	case kind == reflect.Float32 || kind == reflect.Float64:
		d.kind, d.bits = jsonFloat, t.Bits()
	case kind == reflect.String:
		d.kind = jsonString
	case kind == reflect.Pointer:
		d.kind, d.elem = jsonPointer, known.describe(t.Elem())
	case kind == reflect.Slice && t.Elem().Kind() != reflect.Uint8: // bytes are encoded as base64
		d.kind, d.elem = jsonSlice, known.describe(t.Elem())
	case kind == reflect.Map && t.Key().Kind() == reflect.String && !hasOwnJSON(t.Key()):
		d.kind, d.elem = jsonMap, known.describe(t.Elem())
	case kind == reflect.Struct:
		d.byName = map[string]int{}
		if known.addFields(d, t, nil, 0) && len(d.fields) <= maxJSONFields {
			d.kind = jsonStruct
		}
	}
	return d
}

// hasOwnJSON reports whether a type has a method that encoding/json calls to encode or decode it.
func hasOwnJSON(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	// The names must be constants, or the linker would keep all methods of the program.
	_, writes := p.MethodByName("MarshalJSONTo")
	_, reads := p.MethodByName("UnmarshalJSONFrom")
	return writes || reads || marshals(p) || unmarshals(p) || implements[encoding.TextAppender](p) || t == reflect.TypeFor[json.Number]()
}

// addFields adds the fields of the struct t to d, and reports whether the fast path supports all of them. If t is
// embedded, path and offset are its place in d.
func (known jsonTypes) addFields(d *jsonType, t reflect.Type, path []int, offset uintptr) bool {
	for f := range t.Fields() {
		tag, index := f.Tag.Get("json"), slices.Concat(path, f.Index)
		switch {
		case tag == "-" || !f.IsExported() && !f.Anonymous:
			continue
		case f.Anonymous:
			if tag != "" || f.Type.Kind() != reflect.Struct || hasOwnJSON(f.Type) || !known.addFields(d, f.Type, index, offset+f.Offset) {
				return false
			}
			continue
		}
		name, options, _ := strings.Cut(tag, ",")
		name = cmp.Or(name, f.Name)
		if _, taken := d.byName[strings.ToLower(name)]; taken || strings.Trim(name, jsonNameCharacters) != "" {
			return false
		}
		field := jsonField{label: `"` + name + `":`, index: index, offset: offset + f.Offset, typ: known.describe(f.Type)}
		for option := range strings.SplitSeq(options, ",") {
			switch {
			case option == "omitempty":
				field.omitEmpty = true
			case option == "omitzero" && (field.typ.kind == jsonTime || !hasIsZero(f.Type)):
				field.omitZero = true
			case options != "":
				return false
			}
		}
		d.byName[strings.ToLower(name)] = len(d.fields)
		d.fields = append(d.fields, field)
	}
	return true
}

// jsonNameCharacters are the characters of ordinary field names.
const jsonNameCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.$@"

func hasIsZero(t reflect.Type) bool {
	type zeroer interface{ IsZero() bool }
	return implements[zeroer](t) || implements[zeroer](reflect.PointerTo(t))
}
