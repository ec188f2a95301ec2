package stores

import (
	"reflect"

	"github.com/leatlog/leat/topology/internal/run"
)

// Copier returns a function that makes an independent copy of an aggregate. mutable indicates that user functions may
// modify aggregates in place.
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
			return v, run.Wrap("copy an aggregate", err)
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
