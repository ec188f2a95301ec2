package serde

import (
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/leatlog/leat/internal/jsonplan"
)

// JSON encodes T with encoding/json. A fast path handles ordinary structs, with the same values, bytes and errors. For an
// unusual record, a field's marshal or unmarshal method can run twice. A T with a MarshalJSON method can be a key only if
// equal values give equal text.
//
// State must survive the encoding, so [Check] rejects types of which JSON loses a part, such as structs with unexported
// fields. Tag a field with `json:"-"` if it may be lost. Losses that depend on the value are not found: a number in a
// field of type any returns as a float64, bytes of a string that are not UTF-8 are replaced, and a marshal or unmarshal method
// without its counterpart can change a value. The JSON of [For] has none of these losses. If a value could suffer one,
// stores and internal topics use For instead, unless you choose this serde for them explicitly.
func JSON[T any]() Serde[T] { return (*jsonSerde[T])(newJSON(reflect.TypeFor[T](), false)) }

type jsonSerde[T any] jsonFormat

// jsonFormat is the part of a jsonSerde that does not depend on its type.
type jsonFormat struct {
	name    string
	lost    error // see Check
	garbled error // why encoding/json would write wrong values, or nil
	options jsonv2.Options
	plan    *jsonplan.Plan // the fast path, or nil
	// forState is the format for stores: [For]'s if it preserves values that this format would change, and otherwise this format.
	forState *jsonFormat
}

// newJSON returns [For]'s format if exact is set, and otherwise [JSON]'s.
//
//go:noinline
func newJSON(t reflect.Type, exact bool) *jsonFormat {
	checked := checkJSON(t, exact)
	f := &jsonFormat{name: "json(" + t.String() + ")", lost: checked.lost, garbled: checked.garbled, options: json.DefaultOptionsV1()}
	f.forState = f
	if !exact {
		if other := checkJSON(t, true); other.lost == nil && (other.hasAny || other.ownForm) {
			f.forState = newJSON(t, true)
		}
	}
	if exact && (checked.dynamic || checked.ownForm) {
		f.name = "typed(" + f.name + ")"
		f.options = withTypes
	} else if exact && checked.hasTime {
		f.options = withTimes
	} else if exact {
		f.options = onlyUTF8
	}
	if len(checked.substitutes) > 0 {
		f.options = checked.substitutes.addTo(f.options) // which changes ordinary types, so a plan would write other bytes
	} else if f.garbled == nil {
		f.plan = jsonplan.New(t, f.options)
	}
	return f
}

// append encodes the value behind a pointer. Without the pointer, encoding/json would not call the methods of a big.Int.
func (f *jsonFormat) append(dst []byte, pointer any) ([]byte, error) {
	if extended, ok := f.plan.Append(dst, pointer); ok {
		return extended, nil
	}
	encoded, err := jsonv2.Marshal(pointer, f.options)
	if err = cmp.Or(f.garbled, err); err != nil {
		return dst, f.encodingError(pointer, err)
	}
	return append(dst, encoded...), nil
}

// decode decodes into the zero value behind a pointer. After an error, the value is still zero.
func (f *jsonFormat) decode(src []byte, pointer any, newString func([]byte) string) error {
	if f.plan.Decode(src, pointer, newString) {
		return nil
	}
	value := reflect.ValueOf(pointer).Elem()
	value.SetZero()
	if err := jsonv2.Unmarshal(src, pointer, f.options); err != nil {
		value.SetZero()
		return fmt.Errorf("%w: %s: %w", ErrFormat, f.name, err)
	}
	return nil
}

// encodingError adds the field to the error for the value behind a pointer. The errors of encoding/json lack it, and those of its
// version 2 have it.
func (f *jsonFormat) encodingError(pointer any, err error) error {
	_, detailed := jsonv2.Marshal(pointer, f.options, json.ReportErrorsWithLegacySemantics(false))
	var at jsontext.Pointer
	if e, ok := errors.AsType[*jsonv2.SemanticError](detailed); ok {
		at = e.JSONPointer
	} else if e, ok := errors.AsType[*jsontext.SyntacticError](detailed); ok {
		at = e.JSONPointer
	}
	if at != "" {
		err = fmt.Errorf("field %.200q: %w", strings.Join(slices.Collect(at.Tokens()), "."), err)
	}
	return fmt.Errorf("serde: %s: %w", f.name, err)
}

func (s *jsonSerde[T]) Name() string { return s.name }

func (s *jsonSerde[T]) Append(dst []byte, v T) ([]byte, error) {
	return (*jsonFormat)(s).append(dst, &v)
}

func (s *jsonSerde[T]) Decode(src []byte) (T, error) {
	var v T
	err := (*jsonFormat)(s).decode(src, &v, allocateString)
	return v, err
}

func allocateString(text []byte) string { return string(text) }

// Decoder returns a Decode function for use by one goroutine, which allocates less. newString must return a copy.
func (s *jsonSerde[T]) Decoder(newString func([]byte) string) func([]byte) (T, error) {
	var scratch *T
	return func(src []byte) (T, error) {
		if scratch == nil || s.plan.Delegates() { // an unmarshal method may keep a pointer to its receiver
			scratch = new(T)
		}
		var zero T
		*scratch = zero
		err := (*jsonFormat)(s).decode(src, scratch, newString)
		return *scratch, err
	}
}

// Message is a pointer to a generated protobuf message.
type Message[T any] interface {
	*T
	proto.Message
}

// Proto encodes the protobuf message T. For example, Proto[pb.Order]() is a Serde[*pb.Order]. Equal
// messages have equal bytes as long as the version of the protobuf library stays the same. Keep
// that in mind for keys.
func Proto[T any, M Message[T]]() Serde[M] { return For[M]() }

// Pointer returns a serde for values that can be null: user functions get nil for null, and nil is
// written as null.
func Pointer[T any](inner Serde[T]) Serde[*T] { return pointerSerde[T]{inner} }

type pointerSerde[T any] struct{ inner Serde[T] }

func (s pointerSerde[T]) Name() string { return "pointer(" + s.inner.Name() + ")" }

func (s pointerSerde[T]) Append(dst []byte, v *T) ([]byte, error) {
	if v == nil {
		return dst, fmt.Errorf("serde: %s: nil has no encoding, because it is written as null", s.Name())
	}
	return s.inner.Append(dst, *v)
}

func (s pointerSerde[T]) Decode(src []byte) (*T, error) {
	v, err := s.inner.Decode(src)
	if err != nil {
		return nil, err
	}
	return &v, nil
}

// WithName returns a serde with another name. Use it when you replace a serde by one that reads and writes the same bytes, so
// that its state stays valid. Renaming the Go type of [JSON] or [Proto] does not need it.
//
//	serde.WithName("order-v1", fasterOrderSerde)
func WithName[T any](name string, s Serde[T]) Serde[T] { return namedSerde[T]{s, name} }

type namedSerde[T any] struct {
	Serde[T]
	name string
}

func (s namedSerde[T]) Name() string { return s.name }

func typeName[T any]() string { return reflect.TypeFor[T]().String() }

// ForState returns the Serde[T] for a store or an internal topic that inherits its values from a topic with this serde.
func (s *jsonSerde[T]) ForState() any { return (*jsonSerde[T])(s.forState) }

// ForState passes the call on.
func (s pointerSerde[T]) ForState() any {
	if inner, ok := s.inner.(interface{ ForState() any }); ok {
		s.inner = inner.ForState().(Serde[T])
	}
	return s
}
