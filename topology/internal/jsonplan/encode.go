package jsonplan

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Append appends the encoding of *pointer, a value of the plan's type, to dst. If the plan gives up, Append returns dst
// and false.
func (p *Plan) Append(dst []byte, pointer any) ([]byte, bool) {
	if p == nil {
		return dst, false
	}
	e := encoder{out: dst, options: p.options}
	if !e.value(p.root, reflect.ValueOf(pointer).Elem()) {
		return dst, false
	}
	return e.out, true
}

// encoder encodes one value. Its methods return false to give up.
type encoder struct {
	out     []byte
	depth   int // the number of open objects and arrays
	options jsonv2.Options
}

func (e *encoder) value(n *node, v reflect.Value) bool {
	if e.depth > maxDepth {
		return false
	}
	switch n.kind {
	case pointerKind, sliceKind, mapKind:
		if v.IsNil() {
			e.out = append(e.out, "null"...)
			return true
		}
	}
	switch n.kind {
	case delegated:
		return e.delegate(v)
	case boolKind:
		e.out = strconv.AppendBool(e.out, v.Bool())
	case intKind:
		e.out = strconv.AppendInt(e.out, v.Int(), 10)
	case uintKind:
		e.out = strconv.AppendUint(e.out, v.Uint(), 10)
	case floatKind:
		if math.IsNaN(v.Float()) || math.IsInf(v.Float(), 0) {
			return false
		}
		e.out = jsontext.AppendFloat(e.out, v.Float(), v.Type().Bits())
	case stringKind:
		return e.text(v.String())
	case timeKind:
		return e.time(timeOf(v))
	case rationalKind:
		return e.rational(v)
	case pointerKind:
		return e.value(n.element, v.Elem())
	case sliceKind:
		return e.sliceValue(n, v)
	case mapKind:
		return e.mapValue(n, v)
	case structKind:
		return e.structValue(n, v)
	}
	return true
}

func (e *encoder) text(s string) bool {
	if needsNoEscaping(s) {
		e.out = append(e.out, '"')
		e.out = append(e.out, s...)
		e.out = append(e.out, '"')
		return true
	}
	quoted, err := jsontext.AppendQuote(nil, s)
	out := bytes.NewBuffer(e.out)
	json.HTMLEscape(out, quoted)
	e.out = out.Bytes()
	return err == nil
}

// verbatim marks the ASCII bytes that encoding/json copies into a string unchanged.
var verbatim = func() (table [256]bool) {
	for c := range table {
		table[c] = isPlain(byte(c)) && c != '<' && c != '>' && c != '&'
	}
	return table
}()

func needsNoEscaping(s string) bool {
	for i := range len(s) {
		if !verbatim[s[i]] {
			return false
		}
	}
	return true
}

func timeOf(v reflect.Value) time.Time {
	t, _ := reflect.TypeAssert[time.Time](v)
	return t
}

func (e *encoder) time(t time.Time) bool {
	if _, offset := t.Zone(); offset%60 != 0 {
		return false // RFC 3339 can't express this offset, so the options decide what to write
	}
	out, err := t.AppendText(append(e.out, '"'))
	e.out = append(out, '"')
	return err == nil
}

func (e *encoder) rational(v reflect.Value) bool {
	if !v.CanAddr() {
		return false // see delegate
	}
	out, err := appendRational(append(e.out, '"'), v.Addr().Interface().(*big.Rat))
	e.out = append(out, '"')
	return err == nil
}

func (e *encoder) open(bracket byte) {
	e.out = append(e.out, bracket)
	e.depth++
}

// item writes an element or a member's value, and a comma.
func (e *encoder) item(n *node, v reflect.Value) bool {
	ok := e.value(n, v)
	e.out = append(e.out, ',')
	return ok
}

// close removes the comma after the last item, if there were any items, and writes the bracket.
func (e *encoder) close(bracket byte) {
	e.out = append(bytes.TrimSuffix(e.out, []byte{','}), bracket)
	e.depth--
}

func (e *encoder) sliceValue(n *node, v reflect.Value) bool {
	e.open('[')
	for i := range v.Len() {
		if !e.item(n.element, v.Index(i)) {
			return false
		}
	}
	e.close(']')
	return true
}

func (e *encoder) mapValue(n *node, v reflect.Value) bool {
	keys := v.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
	e.open('{')
	for _, key := range keys {
		if !e.text(key.String()) {
			return false
		}
		e.out = append(e.out, ':')
		if !e.item(n.element, v.MapIndex(key)) {
			return false
		}
	}
	e.close('}')
	return true
}

func (e *encoder) structValue(n *node, v reflect.Value) bool {
	e.open('{')
	for _, f := range n.fields {
		member := v.FieldByIndex(f.index)
		if f.omitEmpty && isEmpty(member) {
			continue
		}
		if f.omitZero && isZero(member) {
			continue
		}
		e.out = append(e.out, f.label...)
		if !e.item(f.node, member) {
			return false
		}
	}
	e.close('}')
	return true
}

// isEmpty reports whether the option omitempty leaves a value out.
func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String, reflect.Slice, reflect.Array, reflect.Map:
		return v.Len() == 0
	case reflect.Bool, reflect.Pointer, reflect.Interface:
		return v.IsZero()
	}
	isNumber := v.CanInt() || v.CanUint() || v.CanFloat()
	return isNumber && v.IsZero()
}

// isZero reports whether the option omitzero leaves a value out.
func isZero(v reflect.Value) bool {
	if v.Type() == timeType {
		return timeOf(v).IsZero()
	}
	return v.IsZero()
}

// delegate lets encoding/json encode a value.
func (e *encoder) delegate(v reflect.Value) bool {
	if !v.CanAddr() {
		return false // the value is part of a map's element, where encoding/json ignores methods with pointer receivers
	}
	encoded, err := jsonv2.Marshal(v.Addr().Interface(), e.options)
	e.out = append(e.out, encoded...)
	// encoding/json applied its nesting limit only to this part, so the whole document could still exceed the limit. To
	// rule that out, give up if the part is deeply nested.
	part := scanner{src: encoded}
	return err == nil && part.skip()
}
