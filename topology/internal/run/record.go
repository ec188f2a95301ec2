package run

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/security/printable"
)

// Record is a record in flight between operators. User code sees it as a topology.Record, so the two types must have
// the same fields. [RecordType] and [Envelope] depend on the order of the fields.
type Record[K, V any] struct {
	Key   K
	Value V
	// Time is the event time, in UTC and in whole milliseconds.
	Time time.Time
	// Headers are inherited from the source record, and are valid only during the call. Aggregation results have none.
	Headers []plan.Header

	// NullKey and NullValue mark a null key or value whose type cannot represent null itself.
	NullKey, NullValue bool
}

// At converts milliseconds since the Unix epoch to a UTC time.
func At(timestamp int64) time.Time { return time.UnixMilli(timestamp).UTC() }

// NullRecord returns a record with a null value.
func NullRecord[K, V any]() Record[K, V] { return Record[K, V]{NullValue: !NullCheck[V]().Possible} }

// Nulls detects null values of type T, see [IsNull].
type Nulls[T any] struct {
	// Possible is set if T can represent null.
	Possible bool
}

// NullCheck returns a null detector for T. Pointers, interfaces and []byte represent null as nil.
//
//go:noinline
func NullCheck[T any]() Nulls[T] { return Nulls[T]{isNullable(reflect.TypeFor[T]())} }

// IsNull reports whether a value is null.
func IsNull[T any](n Nulls[T], v T) bool { return n.Possible && isNil(AnyField(&v)) }

// HasValue reports whether r's value is non-null. For a null value, r.Value is the zero value.
func HasValue[K, V any](r *Record[K, V], n Nulls[V]) bool { return !r.NullValue && !IsNull(n, r.Value) }

// maxTimestamp is the largest allowed event time in milliseconds: the end of the year 9999. The limit lets operators
// add window sizes, grace periods and retention to timestamps without checking for overflow. Some databases write
// "never" as the largest int64, which is an error here.
const maxTimestamp = 253_402_300_799_999

func checkTimestamp(ms int64) error {
	if ms < 0 || ms > maxTimestamp {
		return fmt.Errorf("the timestamp is %d ms: event times must lie in the years 1970 to 9999", ms)
	}
	return nil
}

// TimestampOf converts an event time to milliseconds. It checks the range first, because UnixMilli can overflow.
func TimestampOf(t time.Time) (int64, error) {
	if s := t.Unix(); s < 0 || s > maxTimestamp/1000 {
		return 0, fmt.Errorf("the time is %v: event times must lie in the years 1970 to 9999", t.UTC())
	}
	return t.UnixMilli(), nil
}

// Total adds non-negative durations. On overflow, it saturates at the largest whole number of milliseconds.
func Total(durations ...time.Duration) time.Duration {
	const longest = math.MaxInt64 / time.Millisecond * time.Millisecond
	sum := time.Duration(0)
	for _, d := range durations {
		sum += min(d, longest-sum)
	}
	return sum
}

// WithValue returns a copy of r with a different value.
func WithValue[K, V, V2 any](r *Record[K, V], value V2) *Record[K, V2] {
	return &Record[K, V2]{Key: r.Key, NullKey: r.NullKey, Value: value, Time: r.Time, Headers: r.Headers}
}

// Pair has the fields of topology.KeyValue, to which it converts.
type Pair[K, V any] struct {
	Key   K
	Value V
}

// KeyText formats a key for an error message.
func KeyText(key any) string {
	const longest = 100
	text := ""
	switch k := key.(type) {
	case []byte:
		if k == nil {
			return ""
		}
		text = strconv.Quote(string(k))
	case string:
		text = strconv.Quote(k)
	default:
		text = fmt.Sprintf("%+v", k)
	}
	return printable.Shorten(text, longest)
}

// NotNil converts a nil slice, which would mean null, to an empty slice.
func NotNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}
