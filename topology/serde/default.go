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
//
// Unlike [JSON], it returns each value as it was, or fails to encode it. A string must be UTF-8. A field of type any keeps its type
// if it holds what JSON decodes to, a number, a []byte, a time.Time, a time.Duration, a *big.Int, a *big.Rat, a json.Number, a
// json.RawMessage, a []string, []int, []int64 or []float64, or a map[string]string. It stores these with the name of their type.
//
// It calls the marshal and unmarshal methods of a type only if that has both. A protobuf message within a value keeps its unknown
// fields. A NaN, an infinity or a year after 9999 within a value is an error that names the field. An empty slice or map with the
// tag omitempty returns as nil. A time.Time keeps its instant and its offset, but returns in UTC if that offset has seconds.
//
// Keys are equal if their bytes are. So with JSON, the same time.Time in two zones is two keys: convert it to UTC.
func For[T any]() Serde[T] {
	for _, basic := range []any{String, Bytes, Bool, Int32, Int64, Uint64, Float64} {
		if s, ok := basic.(Serde[T]); ok {
			return s
		}
	}
	t := reflect.TypeFor[T]()
	if name, ok := basicNames[t.Kind()]; ok {
		return &defaultSerde[T]{name: name, kind: t.Kind()}
	}
	if null, ok := any(*new(T)).(proto.Message); ok && t.Kind() == reflect.Pointer {
		return &defaultSerde[T]{name: "proto(" + t.Elem().String() + ")", kind: t.Kind(), null: null}
	}
	return (*jsonSerde[T])(newJSON(t, true))
}

var basicNames = map[reflect.Kind]string{
	reflect.String: "string", reflect.Bool: "bool", reflect.Int: "int64", reflect.Int32: "int32", reflect.Int64: "int64",
	reflect.Uint64: "uint64", reflect.Float64: "float64",
}

// defaultSerde encodes a T as its underlying basic type, or as a protobuf message. Generic code cannot convert a T to its
// underlying type, but the two have the same representation in memory. It is one type for all kinds, because [For] is
// compiled for every type of a topology.
type defaultSerde[T any] struct {
	name string
	kind reflect.Kind
	// null is a nil T, if that is a protobuf message.
	null proto.Message
}

func (s *defaultSerde[T]) Name() string { return s.name }

func (s *defaultSerde[T]) Append(dst []byte, v T) ([]byte, error) {
	if s.null != nil {
		return appendMessage(dst, s.name, any(v).(proto.Message))
	}
	return appendBasic(dst, s.kind, unsafe.Pointer(&v))
}

func (s *defaultSerde[T]) Decode(src []byte) (v T, err error) {
	if s.null != nil {
		message := s.null.ProtoReflect().New().Interface()
		if err := decodeMessage(src, s.name, message); err != nil {
			return v, err
		}
		return message.(T), nil
	}
	err = decodeBasic(src, s.kind, unsafe.Pointer(&v))
	return v, err
}

// appendBasic encodes the value at p, which has one of the kinds of basicNames.
func appendBasic(dst []byte, kind reflect.Kind, p unsafe.Pointer) ([]byte, error) {
	switch kind {
	case reflect.String:
		return append(dst, *(*string)(p)...), nil
	case reflect.Bool:
		return Bool.Append(dst, *(*bool)(p))
	case reflect.Int:
		return Int64.Append(dst, int64(*(*int)(p)))
	case reflect.Int32:
		return Int32.Append(dst, *(*int32)(p))
	}
	return Uint64.Append(dst, *(*uint64)(p)) // the other numbers are encoded as their 64 bits
}

// decodeBasic is the opposite of appendBasic.
func decodeBasic(src []byte, kind reflect.Kind, p unsafe.Pointer) (err error) {
	switch kind {
	case reflect.String:
		*(*string)(p) = string(src)
	case reflect.Bool:
		*(*bool)(p), err = Bool.Decode(src)
	case reflect.Int:
		var n int64
		n, err = Int64.Decode(src)
		*(*int)(p) = int(n)
	case reflect.Int32:
		*(*int32)(p), err = Int32.Decode(src)
	default:
		*(*uint64)(p), err = Uint64.Decode(src)
	}
	return err
}

func appendMessage(dst []byte, name string, message proto.Message) ([]byte, error) {
	encoded, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(dst, message)
	if err != nil {
		return dst, fmt.Errorf("serde: %s: %w", name, err)
	}
	return encoded, nil
}

func decodeMessage(src []byte, name string, message proto.Message) error {
	if err := proto.Unmarshal(src, message); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrFormat, name, err)
	}
	return nil
}
