package serde

import (
	"encoding/json"
	"math"
	"reflect"
	"strconv"
	"time"
	"unsafe"
)

// decode is the fast path of json.Unmarshal, see [jsonType]. p must point to a zero value of the type. decode reports whether it
// has succeeded. If not, the value is undefined.
func (t *jsonType) decode(s *jsonScanner, p unsafe.Pointer) bool {
	if t.kind == jsonOther || !t.read(s, p, 0) {
		return false
	}
	s.peek()
	return s.pos == len(s.src)
}

// read decodes the next value into *p. Like the other methods in this file, it reports whether it has succeeded.
func (t *jsonType) read(s *jsonScanner, p unsafe.Pointer, depth int) bool {
	first := s.peek()
	switch {
	case depth > maxJSONDepth:
		return false
	case t.kind == jsonOther:
		return readOther(s, t.at(p), depth)
	case first == 'n':
		return s.literal("null")
	}
	switch t.kind {
	case jsonBool:
		*(*bool)(p) = first == 't'
		return s.literal("true") || s.literal("false")
	case jsonInt, jsonUint:
		return t.readInteger(s, p)
	case jsonFloat:
		n, err := strconv.ParseFloat(string(s.number()), t.bits)
		if t.bits == 32 {
			*(*float32)(p) = float32(n)
		} else {
			*(*float64)(p) = n
		}
		return err == nil
	case jsonString:
		text, ok := s.text()
		*(*string)(p) = string(text)
		return ok
	case jsonTime:
		text, ok := s.asciiText()
		return ok && (*time.Time)(p).UnmarshalText(text) == nil
	case jsonPointer:
		target := reflect.New(t.elem.typ).UnsafePointer()
		*(*unsafe.Pointer)(p) = target
		return t.elem.read(s, target, depth+1)
	case jsonSlice:
		return t.readSlice(s, t.at(p), depth+1)
	case jsonMap:
		return t.readMap(s, t.at(p), depth+1)
	}
	return t.readStruct(s, p, depth+1)
}

func (t *jsonType) at(p unsafe.Pointer) reflect.Value { return reflect.NewAt(t.typ, p).Elem() }

// readInteger leaves a fraction or an exponent unread, so that its caller gives up.
func (t *jsonType) readInteger(s *jsonScanner, p unsafe.Pointer) bool {
	limit, negative := uint64(math.MaxUint64)>>(64-t.bits), false
	if t.kind == jsonInt {
		limit /= 2
		if negative = s.literal("-"); negative {
			limit++
		}
	}
	n, ok := s.natural()
	if !ok || n > limit {
		return false
	}
	if negative {
		n = -n
	}
	switch t.bits {
	case 8:
		*(*uint8)(p) = uint8(n)
	case 16:
		*(*uint16)(p) = uint16(n)
	case 32:
		*(*uint32)(p) = uint32(n)
	default:
		*(*uint64)(p) = n
	}
	return true
}

// readOther passes the next value to encoding/json.
func readOther(s *jsonScanner, v reflect.Value, depth int) bool {
	// The memory of v is used again for the next record, and an UnmarshalJSON method may keep a pointer to its receiver.
	start, p := s.pos, reflect.New(v.Type())
	if !s.skip(depth) || json.Unmarshal(s.src[start:s.pos], p.Interface()) != nil {
		return false
	}
	v.Set(p.Elem())
	return true
}

func (t *jsonType) readSlice(s *jsonScanner, v reflect.Value, depth int) bool {
	if !s.take('[') {
		return false
	}
	if s.take(']') {
		v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		return true
	}
	for n := 0; n == 0 || s.take(','); n++ {
		if n == v.Cap() {
			v.Grow(max(1, 64/max(1, int(t.elem.typ.Size())))) // one allocation for a few small elements
		}
		v.SetLen(n + 1)
		if !t.elem.read(s, unsafe.Pointer(v.Index(n).UnsafeAddr()), depth) {
			return false
		}
	}
	return s.take(']')
}

func (t *jsonType) readMap(s *jsonScanner, v reflect.Value, depth int) bool {
	if !s.take('{') {
		return false
	}
	v.Set(reflect.MakeMap(v.Type()))
	if s.take('}') {
		return true
	}
	key, elem := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
	for n := 0; n == 0 || s.take(','); n++ {
		name, ok := s.text()
		key.SetString(string(name))
		elem.SetZero()
		if !ok || !s.take(':') || !t.elem.read(s, unsafe.Pointer(elem.UnsafeAddr()), depth) {
			return false
		}
		if v.SetMapIndex(key, elem); v.Len() == n { // the key appears twice
			return false
		}
	}
	return s.take('}')
}

func (t *jsonType) readStruct(s *jsonScanner, p unsafe.Pointer, depth int) bool {
	if !s.take('{') {
		return false
	}
	if s.take('}') {
		return true
	}
	var seen [maxJSONFields]bool
	expected := 0
	for more := true; more; more = s.take(',') {
		switch i, ok := t.readName(s, expected); {
		case !ok:
			return false
		case i == unknownField:
			if !s.skip(depth) {
				return false
			}
		case seen[i] || !t.fields[i].typ.read(s, unsafe.Add(p, t.fields[i].offset), depth):
			return false
		default:
			seen[i], expected = true, i+1
		}
	}
	return s.take('}')
}

const unknownField = -1

// readName reads a name and its colon, and returns the index of the field, or unknownField. As in encoding/json, upper and lower
// case are the same. Most writers keep the order of the fields, so it first tries the one with the index expected.
func (t *jsonType) readName(s *jsonScanner, expected int) (index int, ok bool) {
	if s.peek(); expected < len(t.fields) && s.literal(t.fields[expected].label) {
		return expected, true
	}
	name, ok := s.asciiText() // other letters can match too: "ſ" is a lower case "S"
	if !ok || !s.take(':') {
		return 0, false
	}
	lower := make([]byte, 0, 64)
	for _, c := range name {
		if c >= 'A' && c <= 'Z' {
			c += 'a' - 'A'
		}
		lower = append(lower, c)
	}
	if i, known := t.byName[string(lower)]; known {
		return i, true
	}
	return unknownField, true
}
