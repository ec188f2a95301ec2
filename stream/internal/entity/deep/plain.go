package deep

import (
	"cmp"
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

// IsPlain reports whether value certainly survives a round trip through encoding/json, without calling any method of
// the user's. t is the value's declared type, and must have passed serde.CheckJSON.
//
// IsPlain is a shortcut for the usual states, and several times faster than decoding a copy for [Compare]. If it
// returns false, the value may still survive.
func IsPlain(t reflect.Type, value any) bool {
	var w plainWalk
	return value != nil && isPlainTypeCached(t) && w.isPlain(reflect.ValueOf(value)) && !overlap(w.spans)
}

// plainTypes caches the results of [isPlainType].
var plainTypes sync.Map

func isPlainTypeCached(t reflect.Type) bool {
	plain, known := plainTypes.Load(t)
	if !known {
		plain = isPlainType(t, nil)
		plainTypes.Store(t, plain)
	}
	return plain.(bool)
}

var timeType = reflect.TypeFor[time.Time]()

// isPlainType reports whether a type is free of interfaces, recursion, and methods or tags that customize its JSON.
func isPlainType(t reflect.Type, parents []reflect.Type) bool {
	if t == timeType {
		return true
	}
	if slices.Contains(parents, t) || t == reflect.TypeFor[json.Number]() || slices.ContainsFunc(jsonMethods, reflect.PointerTo(t).Implements) {
		return false
	}
	parents = append(parents, t)
	switch t.Kind() {
	case reflect.Interface:
		return false
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return isPlainType(t.Elem(), parents)
	case reflect.Map:
		return isPlainType(t.Key(), parents) && isPlainType(t.Elem(), parents)
	case reflect.Struct:
		for field := range t.Fields() {
			if !isPlainField(field) || !isPlainType(field.Type, parents) {
				return false
			}
		}
	}
	return true
}

// jsonMethods lists the methods that encoding/json calls.
var jsonMethods = []reflect.Type{
	reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.Unmarshaler](),
	reflect.TypeFor[jsonv2.MarshalerTo](), reflect.TypeFor[jsonv2.UnmarshalerFrom](),
	reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender](), reflect.TypeFor[encoding.TextUnmarshaler](),
	reflect.TypeFor[interface{ IsZero() bool }](),
}

func isPlainField(field reflect.StructField) bool {
	name, option, _ := strings.Cut(field.Tag.Get("json"), ",")
	isStored := field.IsExported() && name != "-"
	// JSON drops these pointers if their target is empty.
	mayVanish := field.Type.Kind() == reflect.Pointer && (field.Anonymous || option == "omitzero")
	return isStored && !mayVanish && slices.Contains([]string{"", "omitempty", "omitzero"}, option)
}

// plainWalk looks for the few values of plain types that JSON changes, and collects the memory that they refer to.
type plainWalk struct{ spans []span }

func (w *plainWalk) isPlain(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String:
		return utf8.ValidString(v.String())
	case reflect.Float32, reflect.Float64:
		return v.Float() != 0 || !math.Signbit(v.Float()) // omitempty drops a negative zero
	case reflect.Struct:
		return w.isPlainStruct(v)
	case reflect.Array:
		return w.hasPlainElements(v)
	case reflect.Pointer, reflect.Slice, reflect.Map:
		return v.IsNil() || w.hasPlainTarget(v)
	}
	return true
}

func (w *plainWalk) isPlainStruct(v reflect.Value) bool {
	if t, isTime := reflect.TypeAssert[time.Time](v); isTime {
		return t == t.UTC() // == also compares the location and the monotonic clock
	}
	for i := range v.NumField() {
		field := v.Field(i)
		if isEmptyButNotNil(field) && strings.HasSuffix(v.Type().Field(i).Tag.Get("json"), ",omitempty") {
			return false
		}
		if !w.isPlain(field) {
			return false
		}
	}
	return true
}

func isEmptyButNotNil(v reflect.Value) bool {
	isCollection := v.Kind() == reflect.Slice || v.Kind() == reflect.Map
	return isCollection && !v.IsNil() && v.Len() == 0
}

func (w *plainWalk) hasPlainTarget(v reflect.Value) bool {
	if s := spanOf(v); !s.isEmpty() {
		w.spans = append(w.spans, s)
	}
	switch v.Kind() {
	case reflect.Pointer:
		target := v.Elem()
		canBeNull := target.Kind() == reflect.Pointer || target.Kind() == reflect.Slice || target.Kind() == reflect.Map
		return !canBeNull && w.isPlain(target) // a pointer to nil decodes as nil
	case reflect.Slice:
		return w.hasPlainElements(v)
	}
	for key, value := range entriesOf(v) {
		if !w.isPlain(key) || !w.isPlain(value) {
			return false
		}
	}
	return true
}

func (w *plainWalk) hasPlainElements(v reflect.Value) bool {
	for i := range v.Len() {
		if !w.isPlain(v.Index(i)) {
			return false
		}
	}
	return true
}

func overlap(spans []span) bool {
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	for i := 1; i < len(spans); i++ {
		if spans[i].start < spans[i-1].end {
			return true
		}
	}
	return false
}
