package run

import (
	"reflect"
	"unsafe"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/stringblock"
	"github.com/leatlog/leat/topology/serde"
)

// AnyField points to the key or the value in an [AnyRecord].
type AnyField unsafe.Pointer

// fieldDecoder decodes src into a key or a value.
type fieldDecoder func(to AnyField, src []byte) error

// anySerde is a Serde[T] without its type parameter. Its functions take the address of a T.
type anySerde struct {
	// format is the Serde[T]. It is nil if the serde is unknown, and then append and decode must not be called.
	format Format
	append func(dst []byte, from AnyField) ([]byte, error)
	decode fieldDecoder
	clear  func(AnyField)
	// bind is [serde.Bind].
	bind func(serde.Place) *anySerde
	// sharingDecoder is nil unless the serde implements [sharesStrings].
	sharingDecoder func(*stringblock.Allocator) fieldDecoder
	// unpack and unpacked are nil unless the serde is a [plan.Unpacker]. unpack returns a []T.
	unpack   func(src []byte) (any, error)
	unpacked func() Format
	// relayed is nil unless the serde implements [encodesCommands].
	relayed func() *anySerde
}

// encodesCommands is the serde of an entity's commands topic. Relayed returns the serde for an internal topic on the way there.
// It passes each command on exactly as it was first encoded.
type encodesCommands[T any] interface{ Relayed() Serde[T] }

// sharesStrings is a serde that lets its caller allocate the strings within a value, as String and the JSON serdes do.
type sharesStrings[T any] interface {
	DecodeInto(to *T, src []byte, allocator *stringblock.Allocator) error
}

//go:noinline
func eraseSerde[T any](s Serde[T]) *anySerde {
	erased := &anySerde{
		format: s,
		append: func(dst []byte, from AnyField) ([]byte, error) { return s.Append(dst, *(*T)(from)) },
		decode: func(to AnyField, src []byte) (err error) {
			*(*T)(to), err = s.Decode(src)
			return err
		},
		clear: func(field AnyField) { *(*T)(field) = *new(T) },
		bind:  func(at serde.Place) *anySerde { return eraseSerde(serde.Bind(s, at)) },
	}
	if sharing, ok := s.(sharesStrings[T]); ok {
		erased.sharingDecoder = func(allocator *stringblock.Allocator) fieldDecoder {
			return func(to AnyField, src []byte) error { return sharing.DecodeInto((*T)(to), src, allocator) }
		}
	}
	if unpacker, ok := s.(plan.Unpacker[T]); ok {
		erased.unpack = func(src []byte) (any, error) { return unpacker.Unpack(src) }
		erased.unpacked = func() Format { return unpacker.Unpacked() }
	}
	if commands, ok := s.(encodesCommands[T]); ok {
		erased.relayed = func() *anySerde { return eraseSerde(commands.Relayed()) }
	}
	return erased
}

// ValueFunc is a user's func(V) R without the type parameter V. The zero value stands for no function.
type ValueFunc[R any] struct {
	// Given is the user's function, for error messages. Takes is V.
	Given any
	Takes reflect.Type
	call  func(value AnyField) R
}

// FuncFor returns f for use on values of the given type. It returns nil if f is missing, nil or takes another type.
func FuncFor[R any](f ValueFunc[R], values reflect.Type) func(AnyField) R {
	if f.Takes != values {
		return nil
	}
	return f.call
}

// EraseFunc converts a function that takes a record's value.
//
//go:noinline
func EraseFunc[V, R any](f func(V) R) ValueFunc[R] {
	erased := ValueFunc[R]{Given: f, Takes: reflect.TypeFor[V]()}
	if f != nil {
		erased.call = func(value AnyField) R { return f(*(*V)(value)) }
	}
	return erased
}
