package topology

import (
	"slices"
	"time"
	"unsafe"

	"github.com/leatlog/leat/topology/internal/operator/deferred"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// Serde encodes and decodes values of one type. Package [serde] provides implementations.
type Serde[T any] = serde.Serde[T]

// Window is a span of event time. See [serde.Window] for its fields and methods.
type Window = serde.Window

// WindowedKey identifies the result of a windowed aggregation by its key and window. See [serde.WindowedKey] for its
// fields.
type WindowedKey[K any] = serde.WindowedKey[K]

// Header is a Kafka record header. A record can have several headers with the same key.
type Header = struct {
	Key   string
	Value []byte
}

// KeyValue is a key-value pair, as used by [Stream.FlatMap] and [WindowedTable.Top].
type KeyValue[K, V any] struct {
	Key   K
	Value V
}

// Record is a key and a value, together with their timestamp and headers.
//
// A record that is passed to your function is valid only during the call, and must not be modified. You may retain
// its Key and Value, but not the record itself or its headers.
type Record[K, V any] struct {
	// A null Key or Value appears as the zero value. Use [Record.HasKey] and [Record.HasValue] to tell the two apart.
	Key   K
	Value V
	// Time is the event time, in UTC and in whole milliseconds.
	Time time.Time
	// Headers come from the input record. Aggregation results have no headers.
	Headers []Header

	nullKey, nullValue bool
}

// HasKey reports whether the key is not null.
func (r *Record[K, V]) HasKey() bool { return !r.nullKey && !run.IsNull(run.NullCheck[K](), r.Key) }

// HasValue reports whether the value is not null. A record without a value removes its key from a table.
func (r *Record[K, V]) HasValue() bool {
	return !r.nullValue && !run.IsNull(run.NullCheck[V](), r.Value)
}

// Header returns the value of the last header with the given key, or nil if there is none. Leat reuses the bytes
// once your function has returned, so copy them if you keep them.
func (r *Record[K, V]) Header(key string) []byte { return lastHeader(r.Headers, key) }

func lastHeader(headers []Header, key string) []byte {
	for _, h := range slices.Backward(headers) {
		if h.Key == key {
			return h.Value
		}
	}
	return nil
}

// This package imports the operator implementations, so they can't refer to Record and use run.Record instead. An
// alias would hide Record's fields and methods from go doc, and wrapping each user function would cost an extra call
// per record. The two types therefore have identical layouts, which a test verifies, and the functions below cast
// between them.

func innerRecord[K, V any](r *Record[K, V]) *run.Record[K, V] {
	return (*run.Record[K, V])(unsafe.Pointer(r))
}

func outerRecord[K, V any](r *run.Record[K, V]) *Record[K, V] {
	return (*Record[K, V])(unsafe.Pointer(r))
}

func innerFunc[K, V, R any](f func(*Record[K, V]) (R, error)) func(*run.Record[K, V]) (R, error) {
	return *(*func(*run.Record[K, V]) (R, error))(unsafe.Pointer(&f))
}

func erasedFunc[K, V, R any](f func(*Record[K, V]) (R, error)) func(run.AnyRecord) (R, error) {
	return *(*func(run.AnyRecord) (R, error))(unsafe.Pointer(&f))
}

func innerMap[K, V, K2, V2 any](f func(*Record[K, V]) (K2, V2, error)) func(*run.Record[K, V]) (K2, V2, error) {
	return *(*func(*run.Record[K, V]) (K2, V2, error))(unsafe.Pointer(&f))
}

func innerBatchCall[C, K, V, R any](f func(C, []*Record[K, V]) ([]CallResult[R], error)) func(C, []*run.Record[K, V]) ([]deferred.Result[R], error) {
	_ = deferred.Result[R](CallResult[R]{}) // doesn't compile unless the two have the same layout
	return *(*func(C, []*run.Record[K, V]) ([]deferred.Result[R], error))(unsafe.Pointer(&f))
}

func innerProcess[K, V any](f func(*ProcessorContext, *Record[K, V]) error) func(*ProcessorContext, *run.Record[K, V]) error {
	return *(*func(*ProcessorContext, *run.Record[K, V]) error)(unsafe.Pointer(&f))
}

func innerTime[K, V any](f func(*Record[K, V]) time.Time) func(*run.Record[K, V]) time.Time {
	return *(*func(*run.Record[K, V]) time.Time)(unsafe.Pointer(&f))
}
