// Package deep answers two questions about an entity's state, whose type belongs to the user: has a function modified
// the state, and would a decoded copy behave like the original?
//
// The package only reads values, including their unexported fields. Libraries that hash or compare values don't fit,
// because they ignore whether two fields share memory.
package deep

import (
	"iter"
	"math"
	"reflect"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Fingerprint returns a hash of value and of everything that it refers to. The hash includes addresses, so it is only
// good for comparing one value at two times.
func Fingerprint(value any) uint64 {
	var h hasher
	own := h.hash(reflect.ValueOf(value))
	return own + h.targets
}

// hasher hashes a pointer, slice or map as its address, and adds the hash of its target to a separate sum. The result
// therefore doesn't depend on which path reaches a shared target first, which varies with the order of map iteration.
type hasher struct {
	targets uint64
	visited map[reference]bool
}

// reference identifies the target of a pointer, slice or map.
type reference struct {
	address uintptr
	length  int
	goType  reflect.Type
}

func referenceOf(v reflect.Value) reference {
	r := reference{address: v.Pointer(), goType: v.Type()}
	if v.Kind() != reflect.Pointer {
		r.length = v.Len()
	}
	return r
}

func (h *hasher) hash(v reflect.Value) (sum uint64) {
	switch v.Kind() {
	case reflect.String:
		return xxhash.Sum64String(v.String())
	case reflect.Struct:
		for i := range v.NumField() {
			sum = mix(sum, h.hash(v.Field(i)))
		}
		return sum
	case reflect.Array:
		return h.hashElements(v)
	case reflect.Interface:
		if v.IsNil() {
			return 0
		}
		return mix(xxhash.Sum64String(v.Elem().Type().String()), h.hash(v.Elem()))
	case reflect.Pointer, reflect.Slice, reflect.Map:
		return h.hashReference(v)
	default:
		return scalarBits(v)
	}
}

func (h *hasher) hashReference(v reflect.Value) uint64 {
	if v.IsNil() || isProtobufCache(v.Type()) {
		return 0
	}
	r := referenceOf(v)
	own := mix(uint64(r.address), uint64(r.length))
	if r.goType == locationType || h.visited[r] { // a Location is immutable
		return own
	}
	if h.visited == nil {
		h.visited = map[reference]bool{}
	}
	h.visited[r] = true

	var target uint64
	switch v.Kind() {
	case reflect.Pointer:
		target = h.hash(v.Elem())
	case reflect.Slice:
		target = h.hashElements(v)
	default:
		for key, value := range entriesOf(v) {
			target += mix(mix(0, h.hash(key)), h.hash(value))
		}
	}
	h.targets += mix(own, target)
	return own
}

func (h *hasher) hashElements(v reflect.Value) (sum uint64) {
	for i := range v.Len() {
		sum = mix(sum, h.hash(v.Index(i)))
	}
	return sum
}

// entriesOf iterates over a map. Each key and value is valid only until the next iteration.
func entriesOf(m reflect.Value) iter.Seq2[reflect.Value, reflect.Value] {
	return func(yield func(key, value reflect.Value) bool) {
		key := reflect.New(m.Type().Key()).Elem()
		value := reflect.New(m.Type().Elem()).Elem()
		for entries := m.MapRange(); entries.Next(); {
			if m.CanInterface() { // this saves two allocations per entry, but reflect forbids it for unexported fields
				key.SetIterKey(entries)
				value.SetIterValue(entries)
			} else {
				key = entries.Key()
				value = entries.Value()
			}
			if !yield(key, value) {
				return
			}
		}
	}
}

// scalarBits returns the bits of a boolean or a number, or the address of a function or a channel.
func scalarBits(v reflect.Value) uint64 {
	switch {
	case v.CanInt():
		return uint64(v.Int())
	case v.CanUint():
		return v.Uint()
	case v.CanFloat():
		return math.Float64bits(v.Float())
	case v.CanComplex():
		return mix(math.Float64bits(real(v.Complex())), math.Float64bits(imag(v.Complex())))
	case !v.IsValid() || v.IsZero():
		return 0
	case v.Kind() == reflect.Bool:
		return 1
	default:
		return uint64(v.Pointer())
	}
}

// mix adds a word to a hash. Each step is reversible, so changing only one of the arguments changes the result.
func mix(sum, word uint64) uint64 {
	const odd = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	x := (sum+1)*odd + word
	x = (x ^ x>>32) * odd
	x = (x ^ x>>29) * odd
	return x ^ x>>32
}

var locationType = reflect.TypeFor[*time.Location]()

// isProtobufCache reports whether t is the pointer in which a protobuf message caches the description of its type.
// The pointer is set on first use, and isn't part of the message's value.
func isProtobufCache(t reflect.Type) bool {
	return t.Kind() == reflect.Pointer && t.Elem().PkgPath() == "google.golang.org/protobuf/internal/impl"
}
