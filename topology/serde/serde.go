// Package serde encodes and decodes the keys and values of records.
//
// The encodings are those of Kafka's own serializers, so any Kafka client can read what a topology writes.
//
//	String    n bytes         UTF-8, as StringSerializer
//	Bytes     n bytes         unchanged, as ByteArraySerializer
//	Bool      1 byte          0 or 1, as BooleanSerializer
//	Int32     4 bytes         two's complement, big-endian, as IntegerSerializer
//	Int64     8 bytes         two's complement, big-endian, as LongSerializer
//	Uint64    8 bytes         big-endian, as LongSerializer up to 2^63-1
//	Float64   8 bytes         IEEE 754, big-endian, as DoubleSerializer
//	JSON      n bytes         one JSON value
//	Proto     n bytes         protobuf wire format, deterministic, without a schema id
//	Windowed  n + 8 bytes     key, then the start of the window in milliseconds since
//	                          the Unix epoch, big-endian, as TimeWindowedSerializer
//	Session   n + 16 bytes    key, then the end and the start of the session, as
//	                          SessionWindowedSerializer
//
// Serdes never see null. Leat writes a nil pointer or a nil []byte as null, and does not pass null to Decode.
package serde

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/leatlog/leat/topology/internal/stringblock"
)

// Serde encodes and decodes values of one type. Implementations must be safe for concurrent use.
//
// A key's encoded bytes determine its partition and its row in a store, so a key serde must encode equal values
// identically.
type Serde[T any] interface {
	// Append appends the encoding of v to dst and returns the extended slice.
	Append(dst []byte, v T) ([]byte, error)
	// Decode returns the value that src encodes. The value must not share memory with src, which is
	// overwritten after the call. For invalid bytes Decode must return an error and not panic.
	Decode(src []byte) (T, error)
	// Name identifies the encoding, such as "string" or "json(main.Stats)". Change the name whenever the encoding
	// changes. A deploy rebuilds a store if its serde's name or its type's fields have changed. If the name has the form
	// "avro(main.Stats)", field names are taken from the "avro" struct tags.
	Name() string
}

// ErrFormat reports bytes that do not encode a value of the type.
var ErrFormat = errors.New("serde: bytes do not hold a value of this type")

// Serdes of basic types.
var (
	// String encodes a string as its bytes. It preserves invalid UTF-8.
	String Serde[string] = stringSerde{}
	// Bytes passes bytes through unchanged. Decode returns a copy.
	Bytes Serde[[]byte] = bytesSerde{}
	// Bool encodes a bool as one byte.
	Bool Serde[bool] = boolSerde{}
	// Int32 encodes an integer as four bytes.
	Int32 Serde[int32] = intSerde[int32]{"int32", 4}
	// Int64 encodes an integer as eight bytes.
	Int64 Serde[int64] = intSerde[int64]{"int64", 8}
	// Uint64 encodes an unsigned integer as eight bytes.
	Uint64 Serde[uint64] = intSerde[uint64]{"uint64", 8}
	// Float64 encodes a number as eight bytes.
	Float64 Serde[float64] = float64Serde{}
)

type stringSerde struct{}

func (stringSerde) Append(dst []byte, v string) ([]byte, error) { return append(dst, v...), nil }
func (stringSerde) Decode(src []byte) (string, error)           { return string(src), nil }
func (stringSerde) Name() string                                { return "string" }

// DecodeInto is a Decode that takes the string from the caller's allocator.
func (stringSerde) DecodeInto(to *string, src []byte, allocator *stringblock.Allocator) error {
	*to = allocator.Copy(src)
	return nil
}

type bytesSerde struct{}

func (bytesSerde) Append(dst, v []byte) ([]byte, error) { return append(dst, v...), nil }
func (bytesSerde) Name() string                         { return "bytes" }

// Decode never returns nil, which would mean null.
func (bytesSerde) Decode(src []byte) ([]byte, error) {
	return append(make([]byte, 0, len(src)), src...), nil
}

type boolSerde struct{}

func (boolSerde) Name() string { return "bool" }

func (boolSerde) Append(dst []byte, v bool) ([]byte, error) {
	if v {
		return append(dst, 1), nil
	}
	return append(dst, 0), nil
}

func (s boolSerde) Decode(src []byte) (bool, error) {
	if err := checkSize(s.Name(), src, 1); err != nil {
		return false, err
	}
	if src[0] > 1 {
		return false, fmt.Errorf("%w: bool: the byte is 0x%02x, want 0x00 or 0x01", ErrFormat, src[0])
	}
	return src[0] == 1, nil
}

type intSerde[T int32 | int64 | uint64] struct {
	name string
	size int
}

func (s intSerde[T]) Name() string { return s.name }

func (s intSerde[T]) Append(dst []byte, v T) ([]byte, error) {
	if s.size == 4 {
		return binary.BigEndian.AppendUint32(dst, uint32(v)), nil
	}
	return binary.BigEndian.AppendUint64(dst, uint64(v)), nil
}

func (s intSerde[T]) Decode(src []byte) (v T, err error) {
	if err := checkSize(s.name, src, s.size); err != nil {
		return 0, err
	}
	if s.size == 4 {
		return T(binary.BigEndian.Uint32(src)), nil
	}
	return T(binary.BigEndian.Uint64(src)), nil
}

type float64Serde struct{}

func (float64Serde) Name() string { return "float64" }

func (float64Serde) Append(dst []byte, v float64) ([]byte, error) {
	return binary.BigEndian.AppendUint64(dst, math.Float64bits(v)), nil
}

func (s float64Serde) Decode(src []byte) (float64, error) {
	if err := checkSize(s.Name(), src, 8); err != nil {
		return 0, err
	}
	return math.Float64frombits(binary.BigEndian.Uint64(src)), nil
}

func checkSize(name string, src []byte, want int) error {
	if len(src) != want {
		return fmt.Errorf("%w: %s: got %d bytes, want %d", ErrFormat, name, len(src), want)
	}
	return nil
}
