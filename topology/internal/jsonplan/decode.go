package jsonplan

import (
	jsonv2 "encoding/json/v2"
	"math/big"
	"reflect"
	"strconv"
	"time"

	"github.com/leatlog/leat/topology/internal/stringblock"
)

// Decode decodes src into *pointer, which must be a zero value of the plan's type. If the plan gives up, Decode returns
// false, and the caller must discard the value. The value shares no memory with src. Its strings come from
// allocator, which may be nil.
func (p *Plan) Decode(src []byte, pointer any, allocator *stringblock.Allocator) bool {
	if p == nil {
		return false
	}
	to := reflect.ValueOf(pointer).Elem()
	if to.Type() != p.root.goType {
		panic("jsonplan: the value doesn't have the plan's type") // storing through a place would corrupt it
	}
	d := decoder{scanner: scanner{src: src}, options: p.options, allocator: allocator}
	return d.value(p.root, to) && d.atEnd()
}

// decoder decodes one document. Its methods return false to give up.
type decoder struct {
	scanner
	options   jsonv2.Options
	allocator *stringblock.Allocator
	validated bool // whether the whole document is known to be valid JSON
}

func (d *decoder) value(n *node, to reflect.Value) bool {
	if n.isScalar() {
		return d.scalar(placeOf(n, to))
	}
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
	case floatKind:
		text, ok := d.number()
		number, err := strconv.ParseFloat(string(text), n.goType.Bits())
		to.SetFloat(number)
		return ok && err == nil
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

// scalar decodes a bool, an integer or a string.
func (d *decoder) scalar(to place) bool {
	first := d.peek()
	switch {
	case first == 'n':
		return d.accept("null")
	case to.kind == stringKind:
		text, ok := d.text()
		to.setString(d.allocator.Copy(text))
		return ok
	case to.kind == boolKind:
		to.setBool(first == 't')
		return d.accept("true") || d.accept("false")
	case to.kind == intKind && d.accept("-"):
		magnitude, ok := d.unsigned()
		to.setInteger(-magnitude)
		return ok && magnitude <= to.largest+1
	default:
		number, ok := d.unsigned()
		to.setInteger(number)
		return ok && number <= to.largest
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
	to.SetCap(to.Len()) // otherwise, two appends by a user's function would overwrite each other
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
		key.SetString(d.allocator.Copy(name))
		to.SetMapIndex(key, element)
		return true
	})
}

// structValue is where the decoder spends most of its time, so it repeats the loop of [scanner.list] to save a call for
// each member.
func (d *decoder) structValue(n *node, to reflect.Value) bool {
	whole := placeOf(n, to)
	expected := n.fields
	ok := d.open('{')
	for more := d.peek() != '}'; ok && more; more = d.delimiter(',') {
		// Members usually arrive in declaration order. Their names then need neither parsing nor a lookup.
		d.peek()
		var f *field
		if len(expected) > 0 && d.accept(expected[0].label) {
			f = expected[0]
		} else if name, isValid := d.memberName(); isValid {
			f = n.fieldNamed(name)
		} else {
			return false
		}
		if f == nil {
			ok = d.skip()
			continue
		}
		expected = n.fields[f.position+1:]
		if f.node.isScalar() {
			ok = d.scalar(whole.field(f))
		} else {
			ok = d.value(f.node, to.FieldByIndex(f.index))
		}
	}
	return ok && d.close('}')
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
