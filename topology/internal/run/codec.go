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
	untimed := &decoder{input: input, key: input.key.decode, value: input.value.decode}
	_, windowed := reflect.New(input.Records.key.goType).Interface().(interface{ StartTime() time.Time })
	if n.Role == prop.Sink {
		return &plan.Codec{Windowed: windowed, Decode: untimed.keyAndValue}
	}
	timed := t.timedDecoder(input)
	untimed.value = timed.value
	return &plan.Codec{Windowed: windowed, Decode: untimed.keyAndValue, Time: func(in *plan.Record) (int64, bool, error) {
		if in.Value == nil || (t.EventTime == nil && t.MovesTime == nil) {
			return in.Timestamp, t.MovesTime == nil, nil
		}
		return timed.time(in)
	}}
}

// timedDecoder returns a decoder that reads records as a task does, but is safe for concurrent use.
func (t *Topic) timedDecoder(input *AnyInput) *decoder {
	d := &decoder{input: input, key: input.key.decode, value: input.value.decode, eventTime: t.EventTime, movesTime: t.MovesTime}
	if t.input.Unpacks() {
		d.value = firstValue(t.input)
	}
	return d
}

// Read returns the event time of a record in a source's topic, or the error that a task would run into.
func (t *Topic) Read(r *plan.Record) (eventTime int64, err error) {
	eventTime, _, err = t.timedDecoder(t.input).time(r)
	return eventTime, err
}

// Check returns the error at which a task would stop if it read a record of a source's topic at the wall time now. It
// returns nil if an error policy is sure to drop the record. A table's row that is too far ahead is always an error, because
// it would replace the key's good row in the topic.
func (t *Topic) Check(r *plan.Record, now int64, isTable bool) error {
	eventTime, err := t.Read(r)
	policy := t.input.Policy
	if err == nil && t.Ahead != nil && eventTime > t.Ahead.latest(now) {
		err = t.Ahead.exceededBy(eventTime)
		policy = t.Ahead.Policy
		policy.Skip = policy.Skip && !isTable
	}
	if policy.Skip && policy.PauseAfter == 0 {
		return nil
	}
	return err
}

func (d *decoder) decodeNew(in *plan.Record) (AnyRecord, error) {
	r := d.input.Records.newRecord()
	return r, d.decode(plan.SchemaIDsOf(d.input.Serdes()).Prefixed(in), r)
}

func (d *decoder) keyAndValue(in *plan.Record) (key, value any, err error) {
	defer plan.Catch(&err)
	r, err := d.decodeNew(in)
	if err != nil {
		return nil, nil, err
	}
	return d.input.Records.key.copyOf(r), d.input.Records.value.copyOf(r), nil
}

func (d *decoder) time(in *plan.Record) (eventTime int64, moves bool, err error) {
	defer plan.Catch(&err)
	r, err := d.decodeNew(in)
	if err != nil {
		return 0, false, err
	}
	return d.input.Records.Envelope(r).Time.UnixMilli(), d.moves(r), nil
}
