package run

import (
	"reflect"
)

// copier copies aggregates, which user functions may change in place.
type copier[A any] struct {
	value Serde[A]
	// plain is set if an assignment is a complete copy.
	plain bool
	buf   []byte
}

// newCopier returns a copier. mutable is set if user functions may change an aggregate in place.
func newCopier[A any](value Serde[A], mutable bool) copier[A] {
	return copier[A]{value: value, plain: !mutable || plain(reflect.TypeFor[A]())}
}

// copy returns a value that can change without the original.
func (c *copier[A]) copy(v A) (A, error) {
	if c.plain || nullCheck[A]().isNull(v) {
		return v, nil
	}
	var err error
	if c.buf, err = c.value.Append(c.buf[:0], v); err == nil {
		v, err = c.value.Decode(c.buf)
	}
	if err != nil {
		return v, wrap("copy an aggregate", err)
	}
	return v, nil
}

// plain reports whether values of a type share no memory that can change.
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
		return kind >= reflect.Bool && kind <= reflect.Complex128 || kind == reflect.String
	}
}
