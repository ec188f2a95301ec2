package serde

import (
	"encoding/json"
	"fmt"
	"reflect"
	"sync"

	"google.golang.org/protobuf/proto"
)

// JSON encodes T as encoding/json does: it writes the same bytes, decodes the same values, and returns the same errors.
// It is two to three times as fast for structs of strings, numbers, times, pointers and slices. [Proto] is faster still, but
// every tool can read JSON. A T with a MarshalJSON method can be a key only if equal values give equal text. Such
// methods can be called twice for one value.
//
// State must survive the encoding, so [Check] rejects types of which JSON loses a part, such as structs with unexported
// fields. Tag a field with `json:"-"` if it may be lost. Two losses depend on the value and are not found: a number in a
// field of type any returns as a float64, and bytes of a string that are not UTF-8 are replaced.
func JSON[T any]() Serde[T] {
	return &jsonSerde[T]{newJSONCodec(reflect.TypeFor[T]())}
}

type jsonSerde[T any] struct{ codec *jsonCodec }

func (s *jsonSerde[T]) Name() string { return s.codec.name }

func (s *jsonSerde[T]) Append(dst []byte, v T) ([]byte, error) {
	p := s.codec.spare.Get().(*T)
	*p = v
	dst, err := s.codec.append(dst, p)
	s.codec.release(p)
	return dst, err
}

func (s *jsonSerde[T]) Decode(src []byte) (T, error) {
	v, _, err := s.DecodeComplete(src)
	return v, err
}

// DecodeComplete is Decode, and also reports whether src has nothing that the value lacks. The runtime may then store src instead of
// encoding the value again. It is false if that is not known. It is also false unless T is a struct: an assignment in a user
// function does not change a struct that was passed by value, but it changes a map or the target of a pointer.
func (s *jsonSerde[T]) DecodeComplete(src []byte) (v T, complete bool, err error) {
	p := s.codec.spare.Get().(*T)
	decoded, complete, err := s.codec.decode(src, p)
	if err == nil {
		v = *decoded.(*T)
	}
	s.codec.release(p)
	return v, complete, err
}

// jsonCodec is the part of [JSON] that is not generic. Its methods take a *T.
type jsonCodec struct {
	name    string
	garbled error // why encoding/json would write wrong values, or nil
	fast    *jsonType
	// spare has pointers to zero values. Reflection needs the address of a value, which would cost an allocation for each record.
	spare sync.Pool
}

func newJSONCodec(t reflect.Type) *jsonCodec {
	c := &jsonCodec{name: "json(" + t.String() + ")", garbled: checkJSON(t).garbled, fast: jsonTypes{}.describe(t)}
	c.spare.New = func() any { return reflect.New(t).Interface() }
	return c
}

func (c *jsonCodec) release(p any) {
	reflect.ValueOf(p).Elem().SetZero()
	c.spare.Put(p)
}

var jsonBuffers = sync.Pool{New: func() any { return new([1024]byte) }}

func (c *jsonCodec) append(dst []byte, p any) ([]byte, error) {
	if c.garbled != nil {
		return dst, fmt.Errorf("serde: %s: %w", c.name, c.garbled)
	}
	if cap(dst) == 0 { // it would grow in many steps
		buffer := jsonBuffers.Get().(*[1024]byte)
		defer jsonBuffers.Put(buffer)
		encoded, err := c.append(buffer[:0], p)
		return append(dst, encoded...), err
	}
	if extended, ok := c.fast.encode(dst, reflect.ValueOf(p).Elem()); ok {
		return extended, nil
	}
	encoded, err := json.Marshal(p) // without the pointer, it would not call the methods of a big.Int
	if err != nil {
		return dst, fmt.Errorf("serde: %s: %w", c.name, err)
	}
	return append(dst, encoded...), nil
}

// decode returns a pointer to the decoded value. That is spare, unless the fast path has given up.
func (c *jsonCodec) decode(src []byte, spare any) (decoded any, complete bool, err error) {
	if s := (jsonScanner{src: src}); c.fast.decode(&s, reflect.ValueOf(spare).UnsafePointer()) {
		return spare, !s.skipped && c.fast.kind == jsonStruct, nil
	}
	p := reflect.New(c.fast.typ).Interface()
	if err := json.Unmarshal(src, p); err != nil {
		return nil, false, fmt.Errorf("%w: %s: %w", ErrFormat, c.name, err)
	}
	return p, false, nil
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

// WithName returns a serde with another name. Use it when you rename a type or move it to another
// package, so that its state stays valid:
//
//	serde.WithName("json(main.Stats)", serde.JSON[stats.Totals]())
func WithName[T any](name string, s Serde[T]) Serde[T] { return namedSerde[T]{s, name} }

type namedSerde[T any] struct {
	Serde[T]
	name string
}

func (s namedSerde[T]) Name() string { return s.name }

func typeName[T any]() string { return reflect.TypeFor[T]().String() }
