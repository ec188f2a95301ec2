package exact

import (
	"bytes"
	"encoding/json/jsontext"
	"reflect"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/jsonfield"
	"github.com/leatlog/leat/internal/reflection"
)

// SimilarNames reports whether two names differ at most in case, underscores and hyphens, such as CustomerID and customer_id.
func SimilarNames(a, b string) bool {
	return strings.EqualFold(separators.Replace(a), separators.Replace(b))
}

var separators = strings.NewReplacer("_", "", "-", "")

// WithoutOtherCases removes JSON members that would overwrite another member because encoding/json ignores case. For
// example, both members of {"p":1,"P":2} match a field named "p", so "P" is removed. If caseMatters contains both
// names, "P" is removed even when "p" is absent. The removed callback, if not nil, is called for each removed member.
func WithoutOtherCases(text []byte, goType reflect.Type, caseMatters map[string]bool, removed func(name string, value []byte)) []byte {
	f := caseFilter{jsontext.NewDecoder(bytes.NewReader(text)), text, slices.Clone(text), caseMatters, removed, map[reflect.Type]Fields{}}
	if f.value(goType) != nil {
		return text // the decoder will report the error
	}
	return f.out
}

// caseFilter scans text and blanks out unwanted members in out, which is a copy of text.
type caseFilter struct {
	*jsontext.Decoder
	text, out   []byte
	caseMatters map[string]bool
	removed     func(name string, value []byte)
	structs     map[reflect.Type]Fields
}

// value scans one JSON value. t is its destination type, or nil if it has no destination.
func (f *caseFilter) value(t reflect.Type) error {
	t = reflection.WithoutPointers(t)
	switch token := f.PeekKind(); {
	case t == nil || decodesItself(reflect.New(t).Interface()):
	case token == '{' && t.Kind() == reflect.Struct:
		return f.object(t)
	case token == '{' && t.Kind() == reflect.Map, token == '[' && (t.Kind() == reflect.Slice || t.Kind() == reflect.Array):
		return f.parts(func() error { return f.value(t.Elem()) }) // map keys are strings, so they are simply skipped
	}
	return f.SkipValue()
}

// parts consumes the next array or object, calling read for each element.
func (f *caseFilter) parts(read func() error) error {
	_, err := f.ReadToken()
	for err == nil && f.PeekKind() != '}' && f.PeekKind() != ']' {
		err = read()
	}
	if err == nil {
		_, err = f.ReadToken()
	}
	return err
}

func (f *caseFilter) object(t reflect.Type) error {
	if f.structs[t] == nil {
		f.structs[t] = FieldsOf(t)
	}
	type member struct {
		name, field       string
		start, value, end int64 // start includes the preceding comma
	}
	var members []member
	fields := f.structs[t]
	exact := map[string]bool{}
	err := f.parts(func() error {
		m := member{start: f.InputOffset()}
		name, err := f.ReadToken()
		if err != nil {
			return err
		}
		m.name = name.String()
		m.value = f.InputOffset()
		m.field = fields.Match(m.name)
		if m.field == m.name {
			exact[m.field] = true
		}
		err = f.value(fields[m.field])
		m.end = f.InputOffset()
		members = append(members, m)
		return err
	})
	first := true
	for i, m := range members {
		distinct := exact[m.field] || (f.caseMatters[m.field] && f.caseMatters[m.name])
		part := f.out[m.start:m.end]
		if m.field != "" && m.field != m.name && distinct {
			copy(part, bytes.Repeat([]byte{' '}, len(part)))
			if f.removed != nil {
				f.removed(m.name, bytes.TrimLeft(f.text[m.value:m.end], ": \t\r\n"))
			}
		} else if first {
			first = false
			if i > 0 {
				part[bytes.IndexByte(part, ',')] = ' '
			}
		}
	}
	return err
}

// Fields maps a struct's JSON field names to their Go types.
type Fields map[string]reflect.Type

// FieldsOf returns a struct's JSON fields. The result is empty if the struct has its own unmarshal method.
func FieldsOf(t reflect.Type) Fields {
	fields := Fields{}
	if decodesItself(reflect.New(t).Interface()) {
		return fields
	}
	for _, f := range jsonfield.Visible(t) {
		fields[f.Name] = f.Go.Type
	}
	return fields
}

// Match returns the name of the field that a JSON member decodes into, or "".
func (fields Fields) Match(member string) string {
	if fields[member] != nil {
		return member
	}
	for name := range fields {
		if strings.EqualFold(name, member) {
			return name
		}
	}
	return ""
}
