package deep

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/reflection"
)

// Difference locates a difference between two values. It contains nothing of their data, not even map keys.
type Difference struct {
	// Field is a path such as "Lessons[].Start". It is empty if the values differ at the top level.
	Field string
	Kind  Kind
}

// Kind says in what way two values differ.
type Kind int

// The kinds of a [Difference].
const (
	// Value is any difference that has no kind of its own.
	Value Kind = iota
	// Zone means that two times have different locations.
	Zone
	// Emptiness means that one map or slice is nil, and the other isn't.
	Emptiness
	// Type means that two interfaces hold different types.
	Type
	// Sharing means that two parts of the original share memory, but the same parts of the duplicate don't.
	Sharing
)

// Compare returns a difference that could make a program treat duplicate differently from original, or nil if there
// is none. It ignores the capacity of slices, which Go leaves to the runtime.
func Compare(original, duplicate any) *Difference {
	c := comparison{}
	if !c.equal(reflect.ValueOf(&original).Elem(), reflect.ValueOf(&duplicate).Elem()) {
		return &Difference{Field: c.path.String(), Kind: c.kind}
	}
	return c.compareSharing()
}

// comparison walks through two values in step. After a mismatch, path and kind describe the mismatch.
type comparison struct {
	path path
	// places has the place at the end of each step of path, as far as a region has needed one.
	places  []*place
	kind    Kind
	visited map[pair]bool
	regions []region
}

type pair struct{ original, duplicate reference }

// span is the memory that a pointer, slice or map refers to.
type span struct{ start, end uintptr }

func spanOf(v reflect.Value) span {
	size := v.Type().Elem().Size()
	switch {
	case v.IsNil():
		return span{}
	case v.Kind() == reflect.Slice:
		size *= uintptr(v.Cap()) // an append can write to the whole capacity
	case v.Kind() == reflect.Map:
		size = 1 // maps are either the same or separate
	}
	return span{v.Pointer(), v.Pointer() + size}
}

func (s span) isEmpty() bool { return s.start == s.end }

// offsetOf returns where other starts within s, and false if it starts elsewhere.
func (s span) offsetOf(other span) (offset uintptr, inside bool) {
	return other.start - s.start, s.start <= other.start && other.start < s.end
}

// region is the memory at one path in both values.
type region struct {
	original, duplicate span
	place               *place
}

// place is the end of a path. Places share their parents, because a copy of the path in each region would take quadratic memory.
// nil is the top level.
type place struct {
	parent *place
	step   step
}

func (p *place) path() (steps path) {
	for ; p != nil; p = p.parent {
		steps = append(steps, p.step)
	}
	slices.Reverse(steps)
	return steps
}

// here returns the place at the end of the current path.
func (c *comparison) here() (last *place) {
	if len(c.places) > 0 {
		last = c.places[len(c.places)-1]
	}
	for _, s := range c.path[len(c.places):] {
		last = &place{last, s}
		c.places = append(c.places, last)
	}
	return last
}

// path leads from a value to one of its parts.
type path []step

// step selects a field of the struct type parent. The zero step selects an element of a collection.
type step struct {
	parent reflect.Type
	field  int
}

// String ends the path at the first unexported field, such as those of time.Time, which would mean nothing to a user.
func (p path) String() string {
	var text strings.Builder
	for _, s := range p {
		if s.parent == nil {
			text.WriteString("[]")
			continue
		}
		field := s.parent.Field(s.field)
		if !field.IsExported() && !field.Anonymous {
			break
		}
		text.WriteString("." + field.Name)
	}
	return strings.TrimPrefix(text.String(), ".")
}

// require returns holds, and notes the kind of the mismatch if holds is false.
func (c *comparison) require(holds bool, otherwise Kind) bool {
	if !holds {
		c.kind = otherwise
	}
	return holds
}

// equal compares two values of the same type.
func (c *comparison) equal(a, b reflect.Value) bool {
	switch a.Kind() {
	case reflect.String:
		return a.String() == b.String()
	case reflect.Struct:
		return c.equalStructs(a, b)
	case reflect.Array:
		return c.equalElements(a, b)
	case reflect.Interface:
		if a.IsNil() || b.IsNil() {
			return a.IsNil() == b.IsNil()
		}
		return c.require(a.Elem().Type() == b.Elem().Type(), Type) && c.equal(a.Elem(), b.Elem())
	case reflect.Pointer, reflect.Slice, reflect.Map:
		return c.equalReferences(a, b)
	default:
		return scalarBits(a) == scalarBits(b)
	}
}

func (c *comparison) equalAt(s step, a, b reflect.Value) bool {
	c.path = append(c.path, s)
	if !c.equal(a, b) {
		return false
	}
	c.path = c.path[:len(c.path)-1]
	c.places = c.places[:min(len(c.places), len(c.path))]
	return true
}

func (c *comparison) equalStructs(a, b reflect.Value) bool {
	a = reflection.Addressable(a)
	b = reflection.Addressable(b)
	if isNumber(a.Type()) {
		return fmt.Sprint(a.Addr().Interface()) == fmt.Sprint(b.Addr().Interface())
	}
	for i := range a.NumField() {
		if !c.equalAt(step{a.Type(), i}, exposed(a.Field(i)), exposed(b.Field(i))) {
			return false
		}
	}
	return true
}

func (c *comparison) equalElements(a, b reflect.Value) bool {
	for i := range a.Len() {
		if !c.equalAt(step{}, a.Index(i), b.Index(i)) {
			return false
		}
	}
	return true
}

func (c *comparison) equalReferences(a, b reflect.Value) bool {
	both := pair{referenceOf(a), referenceOf(b)}
	switch {
	case both.original == both.duplicate: // both are nil, or refer to the same global value
		return true
	case c.visited[both], isProtobufCache(a.Type()):
		return true
	}
	c.visit(both, spanOf(a), spanOf(b))

	switch {
	case a.Type() == locationType:
		return c.require(equalLocations(a, b), Zone)
	case a.Kind() == reflect.Pointer:
		return !a.IsNil() && !b.IsNil() && c.equal(a.Elem(), b.Elem())
	case !c.require(a.IsNil() == b.IsNil(), Emptiness), a.Len() != b.Len():
		return false
	case a.Kind() == reflect.Slice:
		return c.equalElements(a, b)
	}
	for key, value := range entriesOf(a) {
		other := b.MapIndex(key)
		if !other.IsValid() || !c.equalAt(step{}, value, other) {
			return false
		}
	}
	return true
}

// visit notes a pair of references and their memory.
func (c *comparison) visit(both pair, original, duplicate span) {
	if c.visited == nil {
		c.visited = map[pair]bool{}
	}
	// All decoded empty slices have the same address without sharing any memory, so each must get its own region.
	c.visited[both] = !duplicate.isEmpty()
	if !original.isEmpty() {
		c.regions = append(c.regions, region{original, duplicate, c.here()})
	}
}

// compareSharing checks that regions which overlap in the original overlap in the same way in the duplicate.
//
// Suppose that the field Current points to an element of Items. JSON stores that element twice, so in a decoded
// duplicate, a change through Current no longer affects Items.
func (c *comparison) compareSharing() *Difference {
	slices.SortStableFunc(c.regions, func(a, b region) int { return cmp.Compare(a.original.start, b.original.start) })
	var furthest region
	for _, r := range c.regions {
		offset, isShared := furthest.original.offsetOf(r.original)
		duplicateOffset, duplicateIsShared := furthest.duplicate.offsetOf(r.duplicate)
		staysShared := duplicateIsShared && duplicateOffset == offset
		if isShared && !staysShared {
			return &Difference{Field: r.place.path().String(), Kind: Sharing}
		}
		if r.original.end > furthest.original.end {
			furthest = r
		}
	}
	return nil
}

// equalLocations compares two values of type *time.Location. Their fields can't be compared, because they cache the
// offset at the time of loading.
func equalLocations(a, b reflect.Value) bool {
	if a.IsNil() || b.IsNil() {
		return false
	}
	first := (*time.Location)(a.UnsafePointer())
	second := (*time.Location)(b.UnsafePointer())
	_, firstOffset := time.Unix(0, 0).In(first).Zone()
	_, secondOffset := time.Unix(0, 0).In(second).Zone()
	return first.String() == second.String() && firstOffset == secondOffset
}

// isNumber reports whether t is a well-known number type that has several representations for one number. For
// example, the digits of a zero big.Int may be nil or empty.
func isNumber(t reflect.Type) bool {
	switch t.PkgPath() {
	case "math/big":
		return t.Name() == "Int" || t.Name() == "Rat"
	case "github.com/shopspring/decimal":
		return t.Name() == "Decimal"
	}
	return false
}

// exposed returns an addressable field as if it were exported, so that a number's methods can be called.
func exposed(field reflect.Value) reflect.Value {
	if field.CanInterface() {
		return field
	}
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
}
