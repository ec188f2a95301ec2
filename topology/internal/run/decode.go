package run

import (
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology/serde"
)

// Decode decodes a record outside of a topology.
func Decode[K, V any](keys Serde[K], values Serde[V], in *plan.Record) (*Record[K, V], error) {
	r := new(Record[K, V])
	if err := NewDecoder(keys, values)(plan.SchemaIDsOf(keys, values).Prefixed(in), r); err != nil {
		return nil, err
	}
	return r, nil
}

// NewDecoder returns the function that decodes a record.
func NewDecoder[K, V any](keys Serde[K], values Serde[V]) func(*plan.Record, *Record[K, V]) error {
	return recordDecoder(keys.Decode, values.Decode, nil)
}

// recordDecoder builds a record decoder from a key decoder and a value decoder. See [NewTopic] for eventTime.
//
//go:noinline
func recordDecoder[K, V any](key func([]byte) (K, error), value func([]byte) (V, error), eventTime func(V) time.Time) func(*plan.Record, *Record[K, V]) error {
	nullKey := NullCheck[K]()
	nullValue := NullCheck[V]()
	return func(in *plan.Record, r *Record[K, V]) (err error) {
		*r = Record[K, V]{Time: At(in.Timestamp), Headers: plan.UserHeaders(in.Headers)}
		if in.Key == nil {
			r.NullKey = !nullKey.Possible()
		} else {
			r.Key, err = key(in.Key)
			if err != nil {
				return Wrap("key", err)
			}
		}
		if in.Value == nil {
			r.NullValue = !nullValue.Possible()
		} else {
			r.Value, err = value(in.Value)
			if err != nil {
				return Wrap("value", err)
			} else if eventTime != nil && !nullValue.IsNull(r.Value) { // a serde may decode a delete to nil, which has no event time
				timestamp, err := TimestampOf(eventTime(r.Value))
				if err != nil {
					return Wrap("EventTime", err)
				}
				r.Time = At(timestamp)
				return nil
			}
		}
		return checkTimestamp(in.Timestamp)
	}
}

// A source decodes short strings into shared blocks of memory, which saves an allocation per string. However, a
// single live string keeps its whole block alive. Stateful tasks can retain strings in their caches, so they use
// small blocks, about the size of a cache entry.
const (
	statelessBlock = 4096
	statefulBlock  = 256
)

// decodeFunc returns the Decode function of a serde, for use by one goroutine. Strings share blocks of the given size.
func decodeFunc[T any](s Serde[T], blockSize int) func([]byte) (T, error) {
	if any(s) == any(serde.String) {
		return any(stringDecoder(blockSize)).(func([]byte) (T, error))
	}
	if s, ok := s.(sharesStrings[T]); ok {
		return s.Decoder(stringAllocator(blockSize))
	}
	return s.Decode
}

// sharesStrings is a serde that lets its caller allocate the strings within a value, as the JSON serdes do.
type sharesStrings[T any] interface {
	Decoder(newString func([]byte) string) func([]byte) (T, error)
}

//go:noinline
func stringDecoder(blockSize int) func([]byte) (string, error) {
	newString := stringAllocator(blockSize)
	return func(src []byte) (string, error) { return newString(src), nil }
}

// stringAllocator returns a function that copies bytes into a string.
//
//go:noinline
func stringAllocator(blockSize int) func([]byte) string {
	var block strings.Builder
	return func(src []byte) string {
		if len(src) == 0 || len(src) > blockSize/2 {
			return string(src)
		}
		if len(src) > block.Cap()-block.Len() {
			block.Reset()
			block.Grow(blockSize)
		}
		block.Write(src)
		return block.String()[block.Len()-len(src):]
	}
}
