package eventsource

import (
	"bytes"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/jsonfield"
	"github.com/leatlog/leat/internal/schema/exact"
)

// encoding/json ignores unknown fields. If Amount were renamed to Cents, every old deposit would be read as 0.
// Likewise, an old process would silently drop a command field that a new process had added. So we accept JSON only
// if decoding loses nothing, apart from the fields declared with [Entity.Removed].
//
// For most types, the decoder can check this itself. The code in this file identifies the offending field, and
// handles types with custom JSON methods.

// strictly decodes like encoding/json, but rejects unknown and duplicate fields.
var strictly = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true), jsontext.AllowDuplicateNames(false))

// strictness holds the per-type settings for detecting data loss during decoding.
type strictness struct {
	// plain is set if the JSON decoder's own checks are enough to detect any data loss for this type.
	plain bool
	// removed lists the field paths that may be ignored.
	removed []string
}

// Removed declares fields that were deliberately removed from the command, event, timeout or call type T. They are
// ignored when a T is decoded. Any other unknown field is an error, because it may have been renamed, or added by a
// newer program.
//
// Use the fields' JSON names. For a nested field, use a dotted path without slice indexes or map keys:
//
//	accounts.Removed[Opened]("Fax", "Addresses.Floor")
func (e *Entity[S]) Removed[T any](fields ...string) *Entity[S] {
	t := e.def.typeOf(reflect.TypeFor[T]())
	t.removed = append(t.removed, fields...)
	return e
}

// checkRemoved returns a mistake for each call of [Entity.Removed] with a type that the entity never decodes.
func (d *definition) checkRemoved() (mistakes []string) {
	used := map[*strictness]bool{}
	for _, e := range d.events {
		used[e.strictness] = true
	}
	for _, h := range d.handlers {
		used[h.strictness] = true
		if h.call != nil {
			used[h.call.value.strictness] = true
		}
	}
	for t, s := range d.strictness {
		if len(s.removed) > 0 && !used[s] {
			mistakes = append(mistakes, fmt.Sprintf("Removed has no effect for %v, which is not one of the entity's own commands, events, timeouts or calls: "+
				"name the outermost type with the field's path, on the entity that handles that type", t))
		}
	}
	return mistakes
}

// strictnessOf returns the entity's decoding settings for t, creating them on first use.
func (d *definition) strictnessOf(t reflect.Type) *strictness {
	if d.strictness[t] == nil {
		d.strictness[t] = &strictness{plain: isPlain(t, map[reflect.Type]bool{})}
	}
	return d.strictness[t]
}

// unmarshal decodes data into the zero value that pointer points to. It returns an error if a part of the data is lost.
func (s *strictness) unmarshal(data []byte, pointer reflect.Value) error {
	if s.plain && jsonv2.Unmarshal(data, pointer.Interface(), strictlyWithFixedOffsets) == nil {
		return nil
	}
	pointer.Elem().SetZero()
	if err := jsonv2.Unmarshal(data, pointer.Interface(), withFixedOffsets); err != nil {
		return err
	}
	if !s.plain {
		if again, err := json.Marshal(pointer.Interface()); err == nil && bytes.Equal(again, data) {
			return nil
		}
	}
	if !jsontext.Value(data).IsValid(jsontext.AllowInvalidUTF8(true)) {
		return errors.New("it has a field twice")
	}
	return s.check(pointer.Type().Elem(), parse(data), nil)
}

// parse returns valid JSON as maps, slices and so on.
func parse(data []byte) (tree any) {
	tree, _ = exact.JSONTree(data)
	return tree
}

// isCustom reports whether t has custom JSON methods, in which case its JSON fields may differ from its Go fields.
func isCustom(t reflect.Type) bool {
	switch reflect.Zero(reflect.PointerTo(t)).Interface().(type) {
	case *time.Time, *json.RawMessage:
		return false
	case json.Unmarshaler, json.Marshaler, jsonv2.UnmarshalerFrom, jsonv2.MarshalerTo:
		return true
	}
	return false
}

// isPlain reports whether t is free of types that can silently lose data during decoding: types with custom JSON
// methods, arrays (which drop extra elements) and interfaces (which round large numbers).
func isPlain(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return true
	}
	seen[t] = true
	switch kind := t.Kind(); {
	case isCustom(t):
		return false
	case reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]()):
		return true
	case kind == reflect.Pointer, kind == reflect.Slice, kind == reflect.Map:
		return isPlain(t.Elem(), seen)
	case kind == reflect.Struct:
		return !slices.ContainsFunc(jsonfield.Visible(t), func(f jsonfield.Field) bool { return !isPlain(f.Go.Type, seen) })
	}
	return t.Kind() != reflect.Array && t.Kind() != reflect.Interface
}

// check returns an error if decoding the JSON tree into a t would silently drop data. path is the tree's location in
// the document.
func (s *strictness) check(t reflect.Type, tree any, path *fieldPath) error {
	object, _ := tree.(map[string]any)
	list, _ := tree.([]any)
	switch kind := t.Kind(); {
	case kind == reflect.Interface:
		return checkNumbers(tree, path)
	case len(object) == 0 && len(list) == 0:
	case isCustom(t):
		return s.checkCustom(t, tree, path)
	case kind == reflect.Pointer:
		return s.check(t.Elem(), tree, path)
	case kind == reflect.Array && len(list) > t.Len():
		return fmt.Errorf("%q has %d elements, but there is room for %d", path, len(list), t.Len())
	case kind == reflect.Array, kind == reflect.Slice, kind == reflect.Map:
		for _, name := range slices.Sorted(maps.Keys(object)) {
			list = append(list, object[name])
		}
		for _, element := range list {
			if err := s.check(t.Elem(), element, path); err != nil {
				return err
			}
		}
	case kind == reflect.Struct:
		return s.checkFields(jsonfield.Visible(t), object, path)
	}
	return nil
}

func (s *strictness) checkFields(fields []jsonfield.Field, object map[string]any, path *fieldPath) (err error) {
	filled := make([]bool, len(fields))
	for _, name := range slices.Sorted(maps.Keys(object)) {
		i := slices.IndexFunc(fields, func(f jsonfield.Field) bool { return f.Name == name })
		if i < 0 {
			i = slices.IndexFunc(fields, func(f jsonfield.Field) bool { return strings.EqualFold(f.Name, name) })
		}
		switch {
		case i < 0:
			err = s.unknown(path, name)
		case filled[i]:
			err = fmt.Errorf("it has the field %q twice", path.with(fields[i].Name))
		default:
			filled[i] = true
			err = s.check(fields[i].Go.Type, object[name], path.with(name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fieldPath locates a field in a document, and nil is the document itself. A string for each field would take quadratic
// time if the fields are deeply nested, or their parents have long names.
type fieldPath struct {
	parent *fieldPath
	name   string
}

func (p *fieldPath) with(name string) *fieldPath { return &fieldPath{p, name} }

// String returns the names, separated by dots.
func (p *fieldPath) String() string {
	var names []string
	for ; p != nil; p = p.parent {
		names = append(names, p.name)
	}
	slices.Reverse(names)
	return strings.Join(names, ".")
}

// unknown returns the error for a field that the type does not read, or nil if it was removed on purpose.
func (s *strictness) unknown(parent *fieldPath, name string) error {
	path := parent.with(name).String()
	if slices.ContainsFunc(s.removed, func(removed string) bool { return strings.EqualFold(removed, path) }) {
		return nil
	}
	return unknownFieldError{path: path, name: name}
}

// unknownFieldError describes a field that a type doesn't read. The name is the last part of the path.
type unknownFieldError struct{ path, name string }

func (e unknownFieldError) Error() string {
	return fmt.Sprintf("it has the unknown field %.100q", e.path)
}

// maxProbes limits how often checkCustom decodes a value again, so that a caller cannot make that take quadratic time.
const maxProbes = 32

// checkCustom detects data loss in a type with custom JSON methods. Reflection can't reveal which fields such a type
// reads, so checkCustom experiments. A non-empty field counts as lost if it is missing after re-encoding, and
// removing it from the input doesn't change the decoded value.
func (s *strictness) checkCustom(t reflect.Type, whole any, path *fieldPath) error {
	decode := func() any {
		data, _ := json.Marshal(whole) // can't fail: the value was parsed from JSON
		value := reflect.New(t).Interface()
		if json.Unmarshal(data, value) != nil {
			return nil
		}
		return value
	}
	value := decode()
	probes := 0
	again, err := json.Marshal(value)
	if err != nil {
		return err
	}
	var compare func(read, written any, path *fieldPath) error
	compare = func(read, written any, path *fieldPath) (err error) {
		if list, ok := read.([]any); ok {
			others, _ := written.([]any)
			for i := 0; i < len(list) && len(list) == len(others) && err == nil; i++ {
				err = compare(list[i], others[i], path)
			}
			return err
		}
		object, _ := read.(map[string]any)
		others, _ := written.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(object)) {
			member := object[name]
			if other, found := others[name]; found {
				err = compare(member, other, path.with(name))
			} else if isEmpty(member) {
				continue
			} else if lost := s.unknown(path, name); lost != nil {
				delete(object, name)
				probes++
				if probes > maxProbes || reflect.DeepEqual(decode(), value) {
					err = lost
				}
				object[name] = member
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	return compare(whole, parse(again), path)
}

// isEmpty reports whether parsed JSON is a zero value, which an encoder may omit.
func isEmpty(tree any) bool {
	switch v := tree.(type) {
	case []any:
		return len(v) == 0
	case map[string]any:
		return !slices.ContainsFunc(slices.Collect(maps.Values(v)), func(member any) bool { return !isEmpty(member) })
	case json.Number:
		return strings.Trim(string(v), "-0.") == ""
	}
	return tree == nil || tree == "" || tree == false
}

// checkNumbers returns an error if tree contains an integer that a float64 can't represent exactly. Decoding into an
// interface uses float64, and would silently round such a number.
func checkNumbers(tree any, path *fieldPath) error {
	switch tree := tree.(type) {
	case json.Number:
		whole, isWhole := new(big.Int).SetString(tree.String(), 10)
		if f, _ := tree.Float64(); isWhole && strconv.FormatFloat(f, 'f', -1, 64) != whole.String() && f != 0 {
			return fmt.Errorf("%q has the number %.50s, which the type any would round: give it an integer type", path, tree)
		}
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(tree)) {
			if err := checkNumbers(tree[name], path); err != nil {
				return err
			}
		}
	case []any:
		for _, element := range tree {
			if err := checkNumbers(element, path); err != nil {
				return err
			}
		}
	}
	return nil
}
