package run

import (
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology/serde"
)

type newCodec = func(registry *serde.Registry, topic string) *plan.Codec

// codecs returns the codec constructor for an output topic. The codecs don't extract event times.
//
//go:noinline
func codecs[K, V any](keys Serde[K], values Serde[V]) newCodec {
	_, windowed := any(new(K)).(interface{ StartTime() time.Time })
	return func(registry *serde.Registry, topic string) *plan.Codec {
		keys := serde.Bind(keys, plan.PlaceOf(registry, topic, true))
		values := serde.Bind(values, plan.PlaceOf(registry, topic, false))
		return &plan.Codec{Windowed: windowed, Decode: func(in *plan.Record) (key, value any, err error) {
			defer RecoverTo(&err)
			r, err := Decode(keys, values, in)
			if err != nil {
				return nil, nil, err
			}
			return r.Key, r.Value, nil
		}}
	}
}

// sourceCodecs wraps a codec constructor so that its codecs also extract event times. See [NewTopic] for eventTime.
//
//go:noinline
func sourceCodecs[V any](t *Topic, withoutTime newCodec, eventTime func(V) time.Time) newCodec {
	return func(registry *serde.Registry, topic string) *plan.Codec {
		c := withoutTime(registry, topic)
		movesTime, _ := t.MovesTime.(func(V) bool)
		c.Time = func(in *plan.Record) (timestamp int64, moves bool, err error) {
			if in.Value == nil || (eventTime == nil && movesTime == nil) {
				return in.Timestamp, movesTime == nil, nil
			}
			defer RecoverTo(&err)
			_, decoded, err := c.Decode(in)
			if err != nil {
				return 0, false, err
			}
			value, _ := decoded.(V)
			if NullCheck[V]().IsNull(value) {
				return in.Timestamp, movesTime == nil, nil
			}
			timestamp = in.Timestamp
			if eventTime != nil {
				timestamp, err = TimestampOf(eventTime(value))
			}
			return timestamp, movesTime == nil || movesTime(value), err
		}
		return c
	}
}
