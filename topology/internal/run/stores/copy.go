package stores

import (
	"reflect"
	"time"

	"github.com/leatlog/leat/topology/internal/run"
)

// Copier returns a function that makes an independent copy of a value. mutable indicates that user functions may
// modify the original in place.
//
//go:noinline
func Copier[A any](values run.Serde[A], mutable bool) func(A) (A, error) {
	assignable := !mutable || plain(reflect.TypeFor[A]())
	null := run.NullCheck[A]()
	var buf []byte
	return func(v A) (_ A, err error) {
		if assignable || run.IsNull(null, v) {
			return v, nil
		}
		if buf, err = values.Append(buf[:0], v); err == nil {
			v, err = values.Decode(buf)
		}
		if err != nil {
			return v, run.Wrap("copy a value", err)
		}
		return v, nil
	}
}

// plain reports whether assigning a value of type t makes a copy that shares no mutable memory.
//
//go:noinline
func plain(t reflect.Type) bool {
	switch kind := t.Kind(); kind {
	case reflect.Array:
		return plain(t.Elem())
	case reflect.Struct:
		for i := range t.NumField() {
			if !plain(t.Field(i).Type) {
				return false
			}
		}
		return true
	default:
		return (kind >= reflect.Bool && kind <= reflect.Complex128) || kind == reflect.String
	}
}

// MayShare reports whether a value of type a and a value of type b can point to the same mutable memory. For example, a list
// of orders can share an order's map of items, but a set of strings can't.
func MayShare(a, b reflect.Type) bool {
	inA, inB := references{}, references{}
	inA.add(a)
	inB.add(b)
	for r := range inA {
		if inB[r] {
			return true
		}
	}
	anything := reference{kind: reflect.Interface}
	return (inA[anything] && len(inB) > 0) || (inB[anything] && len(inA) > 0)
}

// reference is a kind of pointer, slice, map or interface. It omits the type's name, because a conversion doesn't copy.
type reference struct {
	kind reflect.Kind
	to   reflect.Type
}

type references map[reference]bool

// add adds all references that can be reached from a value of type t.
func (found references) add(t reflect.Type) {
	switch t.Kind() {
	case reflect.Interface, reflect.Func: // these can hold any value
		found[reference{kind: reflect.Interface}] = true
	case reflect.Array:
		found.add(t.Elem())
	case reflect.Struct:
		if t == reflect.TypeFor[time.Time]() { // its location never changes
			return
		}
		for i := range t.NumField() {
			found.add(t.Field(i).Type)
		}
	case reflect.Pointer, reflect.Slice, reflect.Map:
		if r := (reference{t.Kind(), t.Elem()}); !found[r] {
			found[r] = true
			found.add(t.Elem())
		}
	}
}
