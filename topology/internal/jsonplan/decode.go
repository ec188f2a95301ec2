package jsonplan

import (
	"bytes"
	jsonv2 "encoding/json/v2"
	"math"
	"math/big"
	"reflect"
	"strconv"
	"time"
)

// Decode decodes src into *pointer, which must be a zero value of the plan's type. If the plan gives up, Decode returns
// false, and the caller must discard the value. newString returns a copy of its argument, and lets the caller decide
// where strings are allocated.
func (p *Plan) Decode(src []byte, pointer any, newString func([]byte) string) bool {
	if p == nil {
		return false
	}
	d := decoder{scanner: scanner{src: src}, options: p.options, newString: newString}
	return d.value(p.root, reflect.ValueOf(pointer).Elem()) && d.atEnd()
}

// decoder decodes one document. Its methods return false to give up.
type decoder struct {
	scanner
	options   jsonv2.Options
	newString func([]byte) string
	validated bool // whether the whole document is known to be valid JSON
}

func (d *decoder) value(n *node, to reflect.Value) bool {
	first := d.peek()
	switch n.kind {
	case delegated:
		return d.delegate(to)
	case pointerKind, sliceKind, mapKind:
		if !to.IsNil() {
			return false // an object repeats a member, and encoding/json has intricate rules for merging the two
		}
	}
	if first == 'n' {
		return d.accept("null") // null leaves the value unchanged
	}
	switch n.kind {
	case boolKind:
		to.SetBool(first == 't')
		return d.accept("true") || d.accept("false")
	case intKind:
		negative := d.accept("-")
		magnitude, ok := d.unsigned()
		number := int64(magnitude)
		if negative {
			number = -number
		}
		to.SetInt(number)
		return ok && magnitude <= math.MaxInt64 && !to.OverflowInt(number)
	case uintKind:
		number, ok := d.unsigned()
		to.SetUint(number)
		return ok && !to.OverflowUint(number)
	case floatKind:
		text, ok := d.number()
		number, err := strconv.ParseFloat(string(text), to.Type().Bits())
		to.SetFloat(number)
		return ok && err == nil
	case stringKind:
		text, ok := d.text()
		to.SetString(d.newString(text))
		return ok
	case timeKind:
		text, ok := d.text()
		return ok && to.Addr().Interface().(*time.Time).UnmarshalText(text) == nil
	case rationalKind:
		text, ok := d.text()
		return ok && parseRational(to.Addr().Interface().(*big.Rat), text) == nil
	case pointerKind:
		to.Set(reflect.New(to.Type().Elem()))
		return d.value(n.element, to.Elem())
	case sliceKind:
		return d.sliceValue(n, to)
	case mapKind:
		return d.mapValue(n, to)
	default:
		return d.structValue(n, to)
	}
}

func (d *decoder) sliceValue(n *node, to reflect.Value) bool {
	ok := d.list('[', ']', func() bool {
		length := to.Len()
		if length == to.Cap() {
			to.Grow(max(length, 4))
		}
		to.SetLen(length + 1)
		return d.value(n.element, to.Index(length))
	})
	if to.IsNil() {
		to.Set(reflect.MakeSlice(to.Type(), 0, 0)) // [] must decode to an empty slice, not to nil
	}
	return ok
}

func (d *decoder) mapValue(n *node, to reflect.Value) bool {
	to.Set(reflect.MakeMap(to.Type()))
	key := reflect.New(to.Type().Key()).Elem()
	element := reflect.New(to.Type().Elem()).Elem()
	return d.list('{', '}', func() bool {
		name, ok := d.memberName()
		element.SetZero()
		if !ok || !d.value(n.element, element) {
			return false
		}
		key.SetString(d.newString(name))
		to.SetMapIndex(key, element)
		return true
	})
}

func (d *decoder) structValue(n *node, to reflect.Value) bool {
	expected := 0
	fields := members{of: to}
	return d.list('{', '}', func() bool {
		f, ok := d.field(n, expected)
		if f == nil {
			return ok && d.skip()
		}
		expected = f.position + 1
		return d.value(f.node, fields.get(f))
	})
}

// field reads a member's name and returns its field, or nil if the struct has no such field. Members usually arrive in
// declaration order, so it first tries the field at the expected position.
func (d *decoder) field(n *node, expected int) (f *field, ok bool) {
	d.peek()
	if expected < len(n.fields) && d.accept(n.fields[expected].label) {
		return n.fields[expected], true
	}
	name, ok := d.memberName()
	if !ok {
		return nil, false
	}
	if f, found := n.byName[string(name)]; found {
		return f, true
	}
	for _, f := range n.byPriority {
		if bytes.EqualFold(f.name, name) {
			return f, true
		}
	}
	return nil, true
}

// delegate passes the next value to encoding/json.
func (d *decoder) delegate(to reflect.Value) bool {
	if !d.validated {
		// Validate the whole document first, as encoding/json does before it calls any unmarshal method.
		whole := scanner{src: d.src}
		if !whole.skip() || !whole.atEnd() {
			return false
		}
		d.validated = true
	}
	start := d.at
	return d.skip() && jsonv2.Unmarshal(d.src[start:d.at], to.Addr().Interface(), d.options) == nil
}
