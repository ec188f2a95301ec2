package topology

import (
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// Serde encodes and decodes values of one type. Package serde has implementations.
type Serde[T any] = serde.Serde[T]

// Window is a span of event time.
type Window = serde.Window

// WindowedKey is a key and a window. The results of aggregations with windows have such keys.
type WindowedKey[K any] = serde.WindowedKey[K]

// Header is a record header with a Key of type string and a Value of type []byte.
type Header = plan.Header

// Record is a record that passes through the operators. It has these fields:
//
//	Key     K
//	Value   V
//	Time    time.Time // the event time, in UTC and in whole milliseconds
//	Headers []Header  // of the source record, nil for results of aggregations
//
// Its methods HasKey and HasValue report whether
// the key and the value are not null. A null is a zero value. Header(key) returns the value of a header
// as a []byte, or nil.
//
// User functions borrow a record: they can read it during the call and keep its Key and Value, but
// must not keep the record or its headers, or change anything.
type Record[K, V any] = run.Record[K, V]

// KeyValue is a key and a value: a record made by [Stream.FlatMap], or an entry in a result of [WindowedTable.Top].
type KeyValue[K, V any] struct {
	Key   K
	Value V
}
