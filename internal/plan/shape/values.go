package shape

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"
)

// Floating-point sums depend on the order of their terms. These are the relative differences that count as rounding.
const float64Tolerance, float32Tolerance = 1e-9, 1e-4

// Mismatch compares two values in the fields that both of their types have, and returns the path of a field that differs by
// more than rounding. The path is "" if the values have no fields. was and now must have been decoded from JSON with
// [json.Decoder.UseNumber].
//
// It ignores encrypted fields, and fields whose type has changed other than from one kind of number to another.
func Mismatch(old, new Shape, was, now any) (field string, differs bool) {
	return valueComparison{old, new}.values(old.Type, new.Type, was, now)
}

type valueComparison struct{ old, new Shape }

func (c valueComparison) values(wasType, nowType string, was, now any) (field string, differs bool) {
	wasPrefix, wasBase := split(strings.ReplaceAll(wasType, "*", ""))
	nowPrefix, nowBase := split(strings.ReplaceAll(nowType, "*", ""))
	if wasPrefix != nowPrefix || strings.Contains(wasPrefix, sealed) {
		return "", false
	}
	wasFields := c.old.Structs[wasBase]
	nowFields := c.new.Structs[nowBase]
	areStructs := len(wasFields) > 0 && len(nowFields) > 0
	isRetyped := wasBase != nowBase && !(isNumber(wasBase) && isNumber(nowBase))
	_, element, isContainer := strings.Cut(wasPrefix, "]")
	switch {
	case areStructs && strings.HasPrefix(wasPrefix, custom): // the encoding needn't have the struct's fields
		return "", slices.Equal(wasFields, nowFields) && !areClose(was, now, float64Tolerance)
	case areStructs && isContainer:
		return eachElement(was, now, func(a, b any) (string, bool) { return c.values(element+wasBase, element+nowBase, a, b) })
	case areStructs:
		return c.fields(wasFields, nowFields, was, now)
	case isRetyped:
		return "", false
	case wasBase == "float32" || nowBase == "float32":
		return "", !areClose(was, now, float32Tolerance)
	}
	return "", !areClose(was, now, float64Tolerance)
}

func (c valueComparison) fields(wasFields, nowFields []Field, was, now any) (field string, differs bool) {
	before, _ := was.(map[string]any) // null has only empty fields
	after, _ := now.(map[string]any)
	for _, old := range wasFields {
		i := indexOf(nowFields, old)
		if i < 0 {
			continue
		}
		if inner, differs := c.values(old.Type, nowFields[i].Type, before[old.Name], after[old.Name]); differs {
			return strings.TrimSuffix(old.Name+"."+inner, "."), true
		}
	}
	return "", false
}

// eachElement compares two lists or maps element by element. Null has no elements.
func eachElement(was, now any, mismatch func(a, b any) (string, bool)) (field string, differs bool) {
	wasKeys, before := elementsOf(was)
	nowKeys, after := elementsOf(now)
	if len(before) != len(after) || !slices.Equal(wasKeys, nowKeys) {
		return "", true
	}
	for i := range before {
		if field, differs := mismatch(before[i], after[i]); differs {
			return field, true
		}
	}
	return "", false
}

func elementsOf(container any) (keys []string, elements []any) {
	if list, ok := container.([]any); ok {
		return nil, list
	}
	object, _ := container.(map[string]any)
	keys = slices.Sorted(maps.Keys(object))
	for _, key := range keys {
		elements = append(elements, object[key])
	}
	return keys, elements
}

func areClose(was, now any, tolerance float64) bool {
	if was == nil || now == nil { // the option omitempty leaves empty values out
		return isEmpty(was) && isEmpty(now)
	}
	switch before := was.(type) {
	case json.Number:
		after, ok := now.(json.Number)
		return ok && AreCloseNumbers(before, after, tolerance)
	case []any, map[string]any:
		_, differs := eachElement(was, now, func(a, b any) (string, bool) { return "", !areClose(a, b, tolerance) })
		return !differs
	}
	return was == now
}

func isEmpty(value any) bool {
	switch value.(type) {
	case []any, map[string]any:
		_, elements := elementsOf(value)
		return len(elements) == 0
	}
	return slices.Contains([]any{nil, false, "", json.Number("0")}, value)
}

// AreCloseNumbers compares whole numbers exactly. Near zero, the tolerance is absolute, because terms may have canceled out.
func AreCloseNumbers(a, b json.Number, tolerance float64) bool {
	x, errA := a.Float64()
	y, errB := b.Float64()
	if areWhole := !strings.ContainsAny(string(a+b), ".eE"); areWhole || errA != nil || errB != nil {
		return a == b
	}
	return math.Abs(x-y) <= tolerance*max(1, math.Abs(x), math.Abs(y))
}

// Overwritten is [Mismatch] for values whose shapes are unknown. It takes every empty field in was for a new one.
func Overwritten(was, now any) (field string, differs bool) {
	if isEmpty(was) {
		return "", false
	}
	switch before := was.(type) {
	case []any:
		return eachElement(was, now, Overwritten)
	case map[string]any:
		after, _ := now.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(before)) {
			if _, differs := Overwritten(before[name], after[name]); differs {
				return name, true
			}
		}
		return "", false
	}
	return "", !areClose(was, now, float32Tolerance)
}
