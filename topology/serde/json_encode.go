package serde

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// encode is the fast path of json.Marshal, see [jsonType]. It appends v, which must be addressable. Like the other functions
// in this file, it reports whether it has succeeded. If not, the slice that it returns is undefined.
func (t *jsonType) encode(dst []byte, v reflect.Value) ([]byte, bool) {
	if t.kind == jsonOther {
		return nil, false
	}
	return t.write(dst, v, 0)
}

func (t *jsonType) write(dst []byte, v reflect.Value, depth int) ([]byte, bool) {
	if depth > maxJSONDepth { // perhaps a cycle
		return nil, false
	}
	switch t.kind {
	case jsonBool:
		return strconv.AppendBool(dst, v.Bool()), true
	case jsonInt:
		return strconv.AppendInt(dst, v.Int(), 10), true
	case jsonUint:
		return strconv.AppendUint(dst, v.Uint(), 10), true
	case jsonFloat:
		// encoding/json writes very small and very large numbers with an exponent, and rejects NaN.
		if size := math.Abs(v.Float()); size == 0 || size > 1e-6 && size < 1e20 {
			return strconv.AppendFloat(dst, v.Float(), 'f', -1, t.bits), true
		}
	case jsonString:
		return writeString(dst, v.String())
	case jsonTime:
		dst, err := timeIn(v).AppendText(append(dst, '"'))
		return append(dst, '"'), err == nil
	case jsonPointer:
		if v.IsNil() {
			return append(dst, "null"...), true
		}
		return t.elem.write(dst, v.Elem(), depth+1)
	case jsonSlice:
		return t.writeSlice(dst, v, depth+1)
	case jsonStruct:
		return t.writeStruct(dst, v, depth+1)
	}
	return writeOther(dst, v) // also for maps, whose cost is in sorting the keys
}

// writeOther passes a value to encoding/json.
func writeOther(dst []byte, v reflect.Value) ([]byte, bool) {
	// encoding/json limits the depth of the whole record, but here it sees only a part.
	const safeDepth = 10000 - 2*maxJSONDepth
	text, err := json.Marshal(v.Addr().Interface())
	if err != nil || len(text) > safeDepth && bytes.Count(text, []byte("["))+bytes.Count(text, []byte("{")) > safeDepth {
		return nil, false
	}
	return append(dst, text...), true
}

func (t *jsonType) writeSlice(dst []byte, v reflect.Value, depth int) (_ []byte, ok bool) {
	if v.IsNil() {
		return append(dst, "null"...), true
	}
	dst = append(dst, '[')
	for i := range v.Len() {
		if i > 0 {
			dst = append(dst, ',')
		}
		if dst, ok = t.elem.write(dst, v.Index(i), depth); !ok {
			return nil, false
		}
	}
	return append(dst, ']'), true
}

func (t *jsonType) writeStruct(dst []byte, v reflect.Value, depth int) (_ []byte, ok bool) {
	dst = append(dst, '{')
	start := len(dst)
	for i := range t.fields {
		f := &t.fields[i]
		value := f.of(v)
		if f.omitEmpty && isEmpty(value) || f.omitZero && f.typ.isZero(value) {
			continue
		}
		if len(dst) > start {
			dst = append(dst, ',')
		}
		if dst, ok = f.typ.write(append(dst, f.label...), value, depth); !ok {
			return nil, false
		}
	}
	return append(dst, '}'), true
}

// isEmpty reports whether the option "omitempty" leaves a value out.
func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String, reflect.Slice, reflect.Map, reflect.Array:
		return v.Len() == 0
	case reflect.Bool, reflect.Pointer, reflect.Interface:
		return v.IsZero()
	}
	return (v.CanInt() || v.CanUint() || v.CanFloat()) && v.IsZero()
}

// isZero reports whether the option "omitzero" leaves a value out.
func (t *jsonType) isZero(v reflect.Value) bool {
	if t.kind == jsonTime {
		return timeIn(v).IsZero()
	}
	return v.IsZero()
}

// verbatim is true for the ASCII characters that encoding/json does not escape.
var verbatim = func() (table [256]bool) {
	for c := ' '; c < utf8.RuneSelf; c++ {
		table[c] = !strings.ContainsRune(`"\<>&`, c)
	}
	return table
}()

func writeString(dst []byte, s string) ([]byte, bool) {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	for {
		n := 0
		for n < len(s) && verbatim[s[n]] {
			n++
		}
		if dst = append(dst, s[:n]...); n == len(s) {
			return append(dst, '"'), true
		}
		r, size := utf8.DecodeRuneInString(s[n:])
		switch {
		case r == utf8.RuneError && size == 1:
			return nil, false
		case size > 1 && r != '\u2028' && r != '\u2029':
			dst = append(dst, s[n:n+size]...)
		case strings.ContainsRune(escapedCharacters, r):
			dst = append(dst, '\\', escapeLetters[strings.IndexRune(escapedCharacters, r)])
		default:
			dst = append(dst, '\\', 'u', hex[r>>12], hex[r>>8&15], hex[r>>4&15], hex[r&15])
		}
		s = s[n+size:]
	}
}

// of returns the field in a value of its struct.
func (f *jsonField) of(v reflect.Value) reflect.Value {
	for _, i := range f.index {
		v = v.Field(i)
	}
	return v
}

// timeIn returns the address of v, which is a time.Time.
func timeIn(v reflect.Value) *time.Time { return v.Addr().Interface().(*time.Time) }
