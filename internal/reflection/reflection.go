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
