// Package jsonplan is a fast path for encoding/json. It examines a Go type once, and then decodes and encodes ordinary
// values of that type in a single pass.
//
// encoding/json defines the behavior. A [Plan] either produces exactly what encoding/json would, or gives up. It never
// reports an error: if it gives up, the caller starts over with encoding/json, which returns the result or the error.
//
// A plan hands work back in two ways:
//
//   - It delegates an unusual type. In a struct with ten strings and a uuid.UUID, the plan reads the strings, and passes
//     only the UUID's text to encoding/json.
//   - It gives up on an unusual document or value, such as invalid JSON, invalid UTF-8, a number that doesn't fit its
//     field, or deep nesting. The methods of delegated types may have run by then, and will run again.
//
// The decoder stores bools, integers and strings through their addresses. All unsafe code is in place.go.
//
// FuzzPlan compares a plan with encoding/json on generated types and documents. The reasons for this package are in
// docs/contributing/decisions/json.md.
package jsonplan

import (
	"bytes"
	"encoding"
	jsonv2 "encoding/json/v2"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/jsonfield"
)

// maxDepth is the nesting at which a plan gives up. It bounds the recursion, and leaves cyclic values to encoding/json.
const maxDepth = 64

// Plan decodes and encodes the values of one type. It is safe for concurrent use. A nil Plan always gives up.
type Plan struct {
	root      *node
	options   jsonv2.Options
	delegates bool
}

// New returns the plan for a type, or nil if the whole type would be delegated.
//
// options must match json.DefaultOptionsV1, except in how it treats the cases that a plan leaves to encoding/json:
// delegated types, invalid UTF-8, and time zone offsets that aren't whole minutes.
func New(t reflect.Type, options jsonv2.Options) *Plan {
	nodes := planner{}
	root := nodes.nodeFor(t)
	if root.kind == delegated {
		return nil
	}
	p := &Plan{root: root, options: options}
	for _, n := range nodes {
		p.delegates = p.delegates || n.kind == delegated
	}
	return p
}

// Delegates reports whether any part of the type is delegated to encoding/json. If not, decoding never calls user
// code.
func (p *Plan) Delegates() bool { return p == nil || p.delegates }

// kind says how a plan handles a type.
type kind uint8

const (
	delegated kind = iota
	boolKind
	intKind
	uintKind
	stringKind
	floatKind
	timeKind
	rationalKind
	pointerKind
	sliceKind
	mapKind
	structKind
)

// node is the part of a plan for one type. The nodes of a recursive type form a cycle.
type node struct {
	kind    kind
	goType  reflect.Type
	size    uintptr // goType.Size()
	largest uint64  // an integer type's largest value
	element *node   // the element type of a pointer, slice or map

	fields []*field // a struct's fields, in declaration order
	// byPriority holds the same fields, in the order that encoding/json uses for case-insensitive matches.
	byPriority []*field
	byName     map[string]*field
}

// isScalar reports whether the decoder stores the type's values through a [place].
func (n *node) isScalar() bool {
	return n.kind == boolKind || n.kind == intKind || n.kind == uintKind || n.kind == stringKind
}

// fieldNamed returns the struct's field for a member's name, or nil if there is none.
func (n *node) fieldNamed(name []byte) *field {
	if f, found := n.byName[string(name)]; found {
		return f
	}
	for _, f := range n.byPriority {
		if bytes.EqualFold(f.name, name) {
			return f
		}
	}
	return nil
}

// field is a struct field, which may be promoted from an embedded struct.
type field struct {
	node     *node
	index    []int   // the path through embedded structs
	offset   uintptr // from the start of the outermost struct
	position int     // this field's index in node.fields
	name     []byte
	label    string // the quoted name and a colon

	omitEmpty bool
	omitZero  bool
}

var (
	timeType   = reflect.TypeFor[time.Time]()
	ratType    = reflect.TypeFor[big.Rat]()
	zeroerType = reflect.TypeFor[interface{ IsZero() bool }]()
	// customEncodings lists the interfaces that a type can implement to customize its encoding.
	customEncodings = []reflect.Type{
		reflect.TypeFor[jsonv2.Marshaler](), reflect.TypeFor[jsonv2.MarshalerTo](),
		reflect.TypeFor[jsonv2.Unmarshaler](), reflect.TypeFor[jsonv2.UnmarshalerFrom](),
		reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender](),
		reflect.TypeFor[encoding.TextUnmarshaler](),
	}
)

// planner caches the node for each type, including nodes still under construction, so that recursive types terminate.
type planner map[reflect.Type]*node

func (p planner) nodeFor(t reflect.Type) *node {
	if n, found := p[t]; found {
		return n
	}
	n := &node{kind: kindOf(t), goType: t, size: t.Size()}
	p[t] = n
	switch n.kind {
	case intKind:
		n.largest = 1<<(t.Bits()-1) - 1
	case uintKind:
		n.largest = 1<<t.Bits() - 1
	case pointerKind, sliceKind, mapKind:
		n.element = p.nodeFor(t.Elem())
		if n.element.kind == delegated {
			n.kind = delegated // one call to encoding/json is faster than one per element
		}
	case structKind:
		p.addFields(n, t)
	}
	return n
}

func (p planner) addFields(n *node, t reflect.Type) {
	n.byName = map[string]*field{}
	for _, visible := range jsonfield.Visible(t) {
		offset, _ := offsetOf(t, visible.Index) // each field of an ordinary struct has one
		f := &field{
			node:      p.nodeFor(visible.Go.Type),
			index:     visible.Index,
			offset:    offset,
			name:      []byte(visible.Name),
			label:     `"` + visible.Name + `":`,
			omitEmpty: slices.Contains(visible.Options, "omitempty"),
			omitZero:  slices.Contains(visible.Options, "omitzero"),
		}
		n.byName[visible.Name] = f
		n.byPriority = append(n.byPriority, f)
	}
	n.fields = slices.Clone(n.byPriority)
	slices.SortFunc(n.fields, func(a, b *field) int { return slices.Compare(a.index, b.index) })
	for position, f := range n.fields {
		f.position = position
	}
}

// offsetOf returns the offset of a field in t. ok is false if the field is promoted through a pointer, and so has none.
func offsetOf(t reflect.Type, index []int) (offset uintptr, ok bool) {
	for _, i := range index {
		if t.Kind() == reflect.Pointer {
			return 0, false
		}
		offset += t.Field(i).Offset
		t = t.Field(i).Type
	}
	return offset, true
}

func kindOf(t reflect.Type) kind {
	switch t {
	case timeType:
		return timeKind
	case ratType:
		return rationalKind
	}
	if slices.ContainsFunc(customEncodings, reflect.PointerTo(t).Implements) {
		return delegated
	}
	switch t.Kind() {
	case reflect.Bool:
		return boolKind
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return intKind
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return uintKind
	case reflect.Float32, reflect.Float64:
		return floatKind
	case reflect.String:
		return stringKind
	case reflect.Pointer:
		if t.Name() == "" { // a named pointer type could point to itself, and recurse forever
			return pointerKind
		}
	case reflect.Slice:
		if t.Elem().Kind() != reflect.Uint8 { // bytes are written in base64
			return sliceKind
		}
	case reflect.Map:
		if kindOf(t.Key()) == stringKind {
			return mapKind
		}
	case reflect.Struct:
		if isOrdinaryStruct(t) {
			return structKind
		}
	}
	return delegated
}

// isOrdinaryStruct reports whether a struct needs none of encoding/json's rules for conflicting names, names that need
// escaping, embedded pointers and rare tag options.
func isOrdinaryStruct(t reflect.Type) bool {
	declared := jsonfield.Declared(t, "json")
	for _, f := range declared {
		hasPlainName := needsNoEscaping(f.Name) && !strings.ContainsAny(f.Name, "'`") // quotes make a tag malformed
		_, hasOffset := offsetOf(t, f.Index)
		if !f.Go.IsExported() || !hasPlainName || !hasOrdinaryOptions(f) || !hasOffset {
			return false
		}
	}
	return len(declared) == len(jsonfield.Visible(t)) // otherwise, one field hides another
}

func hasOrdinaryOptions(f jsonfield.Field) bool {
	t := f.Go.Type
	for _, option := range f.Options {
		switch option {
		case "omitempty":
		case "omitzero":
			hasIsZero := t.Implements(zeroerType) || reflect.PointerTo(t).Implements(zeroerType)
			if hasIsZero && t != timeType {
				return false
			}
		default:
			return false
		}
	}
	return true
}
