package replay

import (
	"encoding/json"
	"math"
	"reflect"

	"github.com/leatlog/leat/internal/plan/shape"
)

// tolerance is the relative difference up to which two floating-point numbers count as equal. For magnitudes below 1
// it is an absolute difference, because sums that should be exactly 0 rarely are.
type tolerance float64

func (t tolerance) equalFloats(a, b float64) bool {
	if a == b || (math.IsNaN(a) && math.IsNaN(b)) {
		return true
	}
	return !math.IsInf(a, 0) && !math.IsInf(b, 0) && math.Abs(a-b) <= float64(t)*max(1, math.Abs(a), math.Abs(b))
}

// maxDepth ends the comparison of values with cycles, which then count as different.
const maxDepth = 200

// equal is like [reflect.DeepEqual] with the tolerance. It includes unexported fields, because some types have no others.
func (t tolerance) equal(a, b reflect.Value, depth int) bool {
	if !a.IsValid() || !b.IsValid() || a.Type() != b.Type() || depth > maxDepth {
		return !a.IsValid() && !b.IsValid()
	}
	each := func(n int, part func(reflect.Value, int) reflect.Value) bool {
		for i := range n {
			if !t.equal(part(a, i), part(b, i), depth+1) {
				return false
			}
		}
		return true
	}
	switch a.Kind() {
	case reflect.Float32, reflect.Float64:
		return t.equalFloats(a.Float(), b.Float())
	case reflect.Pointer:
		return a.Pointer() == b.Pointer() || t.equal(a.Elem(), b.Elem(), depth+1)
	case reflect.Interface:
		return t.equal(a.Elem(), b.Elem(), depth+1)
	case reflect.Struct:
		return each(a.NumField(), reflect.Value.Field)
	case reflect.Slice, reflect.Array:
		return a.Len() == b.Len() && each(a.Len(), reflect.Value.Index)
	case reflect.Map:
		for entry := a.MapRange(); entry.Next(); {
			if !t.equal(entry.Value(), b.MapIndex(entry.Key()), depth+1) {
				return false
			}
		}
		return a.Len() == b.Len()
	case reflect.Func:
		return a.Pointer() == b.Pointer()
	}
	if a.Type() == reflect.TypeFor[json.Number]() {
		return shape.AreCloseNumbers(json.Number(a.String()), json.Number(b.String()), float64(t))
	}
	return a.Equal(b)
}
