package run

import (
	"reflect"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/serde"
)

// NewCodec returns the codec that decodes the records in n's topic outside of a task. Only an input's codec extracts
// event times.
func (t *Topic) NewCodec(registry *serde.Registry, n *graph.Node) *plan.Codec {
	input := t.input.bind(plan.PlaceOf(registry, n.Topic, true), plan.PlaceOf(registry, n.Topic, false))
	c := &codec{topic: t, records: input.Records, decoder: decoder{input: input, key: input.key.decode, value: input.value.decode}}
	_, windowed := reflect.New(c.records.key.goType).Interface().(interface{ StartTime() time.Time })
	if n.Role == prop.Sink {
		return &plan.Codec{Windowed: windowed, Decode: c.keyAndValue}
	}
	if t.input.Unpacks() {
		c.decoder.value = firstValue(t.input)
	}
	return &plan.Codec{Windowed: windowed, Decode: c.keyAndValue, Time: c.time}
}

// codec implements the functions of a [plan.Codec]. It is safe for concurrent use.
type codec struct {
	topic   *Topic
	records *RecordType
	decoder decoder
}

func (c *codec) decode(in *plan.Record) (AnyRecord, error) {
	ids := plan.SchemaIDsOf(c.decoder.input.Serdes())
	r := c.records.newRecord()
	return r, c.decoder.decode(ids.Prefixed(in), r)
}

func (c *codec) keyAndValue(in *plan.Record) (key, value any, err error) {
	defer RecoverTo(&err)
	r, err := c.decode(in)
	if err != nil {
		return nil, nil, err
	}
	return c.records.key.copyOf(r), c.records.value.copyOf(r), nil
}

func (c *codec) time(in *plan.Record) (timestamp int64, moves bool, err error) {
	eventTime := c.topic.EventTime
	movesTime := c.topic.MovesTime
	if in.Value == nil || (eventTime == nil && movesTime == nil) {
		return in.Timestamp, movesTime == nil, nil
	}
	defer RecoverTo(&err)
	r, err := c.decode(in)
	if err != nil {
		return 0, false, err
	}
	if !c.records.hasValue(r) {
		return in.Timestamp, movesTime == nil, nil
	}
	value := c.records.value.in(r)
	timestamp = in.Timestamp
	if eventTime != nil {
		timestamp, err = TimestampOf(eventTime(value))
	}
	return timestamp, movesTime == nil || movesTime(value), err
}
