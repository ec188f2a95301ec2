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
