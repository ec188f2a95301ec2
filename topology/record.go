package topology

import (
	"slices"
	"time"
	"unsafe"

	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// Serde encodes and decodes values of one type. Package serde has implementations.
type Serde[T any] = serde.Serde[T]

// Window is a span of event time. See [serde.Window] for its fields and methods.
type Window = serde.Window

// WindowedKey is a key and a window. The results of aggregations with windows have such keys. See [serde.WindowedKey].
type WindowedKey[K any] = serde.WindowedKey[K]

// Header is a header of a record. Several headers can have the same key.
type Header = struct {
	Key   string
	Value []byte
}

// KeyValue is a key and a value: a record made by [Stream.FlatMap], or an entry in a result of [WindowedTable.Top].
type KeyValue[K, V any] struct {
	Key   K
	Value V
}

// Record is a record that passes through the operators.
//
// User functions borrow a record: they can read it during the call and keep its Key and Value, but
// must not keep the record or its headers, or change anything.
type Record[K, V any] struct {
	// Key and Value are zero values if they are null, see [Record.HasKey] and [Record.HasValue].
	Key   K
	Value V
	// Time is the event time, in UTC and in whole milliseconds.
	Time time.Time
	// Headers are those of the source record. Results of aggregations have none.
	Headers []Header

	nullKey, nullValue bool
}

// HasKey reports whether the key is not null.
func (r *Record[K, V]) HasKey() bool { return !r.nullKey && !run.NullCheck[K]().IsNull(r.Key) }

// HasValue reports whether the value is not null. A record without a value removes its key from a table.
func (r *Record[K, V]) HasValue() bool { return !r.nullValue && !run.NullCheck[V]().IsNull(r.Value) }

// Header returns the value of the last header with a key, or nil if there is none.
func (r *Record[K, V]) Header(key string) []byte { return lastHeader(r.Headers, key) }

func lastHeader(headers []Header, key string) []byte {
	for _, h := range slices.Backward(headers) {
		if h.Key == key {
			return h.Value
		}
	}
	return nil
}

// The operators are in packages that this one imports, so they cannot name Record, and use run.Record. An alias would
// hide the fields and methods from go doc, and a wrapper around each user function would cost a call for each record.
// So both types have the same fields, which a test checks, and the functions below take one for the other.

func innerRecord[K, V any](r *Record[K, V]) *run.Record[K, V] {
	return (*run.Record[K, V])(unsafe.Pointer(r))
}

func outerRecord[K, V any](r *run.Record[K, V]) *Record[K, V] {
	return (*Record[K, V])(unsafe.Pointer(r))
}

func innerFunc[K, V, R any](f func(*Record[K, V]) (R, error)) func(*run.Record[K, V]) (R, error) {
	return *(*func(*run.Record[K, V]) (R, error))(unsafe.Pointer(&f))
}

func innerMap[K, V, K2, V2 any](f func(*Record[K, V]) (K2, V2, error)) func(*run.Record[K, V]) (K2, V2, error) {
	return *(*func(*run.Record[K, V]) (K2, V2, error))(unsafe.Pointer(&f))
}

func innerCall[C, K, V, R any](f func(C, *Record[K, V]) (R, error)) func(C, *run.Record[K, V]) (R, error) {
	return *(*func(C, *run.Record[K, V]) (R, error))(unsafe.Pointer(&f))
}

func innerProcess[K, V any](f func(*ProcessorContext, *Record[K, V]) error) func(*ProcessorContext, *run.Record[K, V]) error {
	return *(*func(*ProcessorContext, *run.Record[K, V]) error)(unsafe.Pointer(&f))
}

func innerTime[K, V any](f func(*Record[K, V]) time.Time) func(*run.Record[K, V]) time.Time {
	return *(*func(*run.Record[K, V]) time.Time)(unsafe.Pointer(&f))
}
