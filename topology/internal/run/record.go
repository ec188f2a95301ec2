package run

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
)

// Record is a record between operators. Users get it as a topology.Record, so both must have the same fields.
type Record[K, V any] struct {
	Key   K
	Value V
	// Time is the event time, in UTC and in whole milliseconds.
	Time time.Time
	// Headers are those of the source record. They are valid during the call only. Results of
	// aggregations have none.
	Headers []plan.Header

	// NullKey and NullValue are set if the type cannot represent null itself.
	NullKey, NullValue bool
}

// At returns the Time of a record with a timestamp, which is in milliseconds since the Unix epoch.
func At(timestamp int64) time.Time { return time.UnixMilli(timestamp).UTC() }

// HasKey reports whether the key is not null. Key is a zero value if it is.
func (r *Record[K, V]) HasKey() bool { return !r.NullKey && !NullCheck[K]().IsNull(r.Key) }

// HasValue reports whether the value is not null. Value is a zero value if it is.
func (r *Record[K, V]) HasValue() bool { return !r.NullValue && !NullCheck[V]().IsNull(r.Value) }

// NullRecord returns a record with a null value.
func NullRecord[K, V any]() Record[K, V] { return Record[K, V]{NullValue: !NullCheck[V]().Possible()} }

// Nulls detects null values of a type. The zero value is for types that cannot represent null.
type Nulls[T any] struct{ check func(T) bool }

// NullCheck returns the nulls of T. Pointers, interfaces and []byte represent null as nil.
func NullCheck[T any]() Nulls[T] {
	switch t := reflect.TypeFor[T](); {
	case t.Kind() == reflect.Pointer, t.Kind() == reflect.Interface:
		var null T
		return Nulls[T]{func(v T) bool { return any(v) == any(null) }}
	case t == reflect.TypeFor[[]byte]():
		return Nulls[T]{func(v T) bool { return any(v).([]byte) == nil }}
	}
	return Nulls[T]{}
}

// Possible reports whether the type can represent null.
func (n Nulls[T]) Possible() bool { return n.check != nil }

// IsNull reports whether a value is null.
func (n Nulls[T]) IsNull(v T) bool { return n.check != nil && n.check(v) }

// HasValue is [Record.HasValue] without the cost of [NullCheck].
func HasValue[K, V any](r *Record[K, V], n Nulls[V]) bool { return !r.NullValue && !n.IsNull(r.Value) }

// maxTimestamp is the greatest event time in milliseconds, the end of the year 9999. Operators add
// windows, grace and retention to timestamps without a check for overflow, which this limit
// prevents. Some databases write "never" as the greatest int64, which is an error here.
const maxTimestamp = 253_402_300_799_999

func checkTimestamp(ms int64) error {
	if ms < 0 || ms > maxTimestamp {
		return fmt.Errorf("the timestamp is %d ms: event times must lie in the years 1970 to 9999", ms)
	}
	return nil
}

// TimestampOf returns an event time in milliseconds. It checks the range before it calls UnixMilli,
// which overflows.
func TimestampOf(t time.Time) (int64, error) {
	if s := t.Unix(); s < 0 || s > maxTimestamp/1000 {
		return 0, fmt.Errorf("the time is %v: event times must lie in the years 1970 to 9999", t.UTC())
	}
	return t.UnixMilli(), nil
}

// Total adds durations that are not negative. If the sum is too long for a time.Duration, it returns
// the longest duration of whole milliseconds.
func Total(durations ...time.Duration) time.Duration {
	const longest = math.MaxInt64 / time.Millisecond * time.Millisecond
	sum := time.Duration(0)
	for _, d := range durations {
		sum += min(d, longest-sum)
	}
	return sum
}

// WithValue returns a record with the key, time and headers of another one.
func WithValue[K, V, V2 any](r *Record[K, V], value V2) *Record[K, V2] {
	return &Record[K, V2]{Key: r.Key, NullKey: r.NullKey, Value: value, Time: r.Time, Headers: r.Headers}
}

// Pair has the fields of topology.KeyValue, to which it converts.
type Pair[K, V any] struct {
	Key   K
	Value V
}

// KeyText returns a key for an error message.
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
	return shorten(text, longest)
}

// shorten cuts a text to a number of bytes.
func shorten(text string, longest int) string {
	if len(text) <= longest {
		return text
	}
	return strings.ToValidUTF8(text[:longest], "") + "..."
}

// NotNil returns an empty slice for nil, which would mean null.
func NotNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}
