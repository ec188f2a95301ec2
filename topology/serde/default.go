package serde

import (
	"fmt"
	"reflect"
	"unsafe"

	"google.golang.org/protobuf/proto"
)

// For returns the default serde of a type. A topology uses it for the stores and internal topics of keys and values that
// have no serde yet.
//
//	string, []byte, bool             String, Bytes, Bool
//	int32, int64, uint64, float64    Int32, Int64, Uint64, Float64
//	int                              as Int64
//	a type defined as one of these   as that type, so a "type ID string" as String
//	a pointer to a protobuf message  as Proto
//	all other types                  JSON
//
// An exception is a type defined as []byte, which gets JSON.
func For[T any]() Serde[T] {
	switch reflect.TypeFor[T]().Kind() {
	case reflect.String:
		return definedAs[T](String)
	case reflect.Bool:
		return definedAs[T](Bool)
	case reflect.Int:
		return definedAs[T](intSerde[int]{"int64", 8})
	case reflect.Int32:
		return definedAs[T](Int32)
	case reflect.Int64:
		return definedAs[T](Int64)
	case reflect.Uint64:
		return definedAs[T](Uint64)
	case reflect.Float64:
		return definedAs[T](Float64)
	}
	if s, ok := Bytes.(Serde[T]); ok {
		return s
	}
	if message, ok := any(*new(T)).(proto.Message); ok && reflect.TypeFor[T]().Kind() == reflect.Pointer {
		return messageSerde[T]{"proto(" + reflect.TypeFor[T]().Elem().String() + ")", message}
	}
	return JSON[T]()
}

// definedAs returns a serde for T, whose underlying type must be U.
func definedAs[T, U any](s Serde[U]) Serde[T] {
	if same, ok := s.(Serde[T]); ok {
		return same
	}
	return definedSerde[T, U]{s}
}

// definedSerde encodes a T as its underlying type U. Generic code cannot convert between the two, but they have the same
// representation in memory.
type definedSerde[T, U any] struct{ inner Serde[U] }

func (s definedSerde[T, U]) Name() string { return s.inner.Name() }

func (s definedSerde[T, U]) Append(dst []byte, v T) ([]byte, error) {
	return s.inner.Append(dst, *(*U)(unsafe.Pointer(&v)))
}

func (s definedSerde[T, U]) Decode(src []byte) (T, error) {
	u, err := s.inner.Decode(src)
	return *(*T)(unsafe.Pointer(&u)), err
}

// messageSerde encodes protobuf messages. M must implement proto.Message, and null is a nil M.
type messageSerde[M any] struct {
	name string
	null proto.Message
}

func (s messageSerde[M]) Name() string { return s.name }

func (s messageSerde[M]) Append(dst []byte, v M) ([]byte, error) {
	encoded, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(dst, any(v).(proto.Message))
	if err != nil {
		return dst, fmt.Errorf("serde: %s: %w", s.name, err)
	}
	return encoded, nil
}

func (s messageSerde[M]) Decode(src []byte) (v M, err error) {
	message := s.null.ProtoReflect().New().Interface()
	if err := proto.Unmarshal(src, message); err != nil {
		return v, fmt.Errorf("%w: %s: %w", ErrFormat, s.name, err)
	}
	return message.(M), nil
}
