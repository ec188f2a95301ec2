// Package reflection has the helpers that several encoders need on top of package reflect.
package reflection

import "reflect"

// Addressable returns v, or a shallow copy if v has no address. Methods with pointer receivers can be called on the result.
func Addressable(v reflect.Value) reflect.Value {
	if v.CanAddr() {
		return v
	}
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	return copied
}

// Implements reports whether a pointer to t implements the interface I, so methods with either kind of receiver count.
func Implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

// WithoutPointers returns the type that t points to, through any number of pointers. It returns other types, and nil, unchanged.
func WithoutPointers(t reflect.Type) reflect.Type {
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// HoldsNull reports whether values of a kind can stand for a null by being nil.
func HoldsNull(kind reflect.Kind) bool {
	return kind == reflect.Pointer || kind == reflect.Interface || kind == reflect.Slice || kind == reflect.Map
}
