package run

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/serde"
)

// Topic reads and writes a topic.
type Topic struct {
	// KeyFormat and ValueFormat are the names of the serdes, or "".
	KeyFormat, ValueFormat string
	// Recoded has the serdes that stand in for those with a schema inside the app. innerKey and innerValue are the names there.
	Recoded              []Format
	innerKey, innerValue string
	// Ahead limits how far the event time may be ahead of the clock, or is nil.
	Ahead *Ahead
	// MovesTime is nil, or a func(V) bool that selects the values whose event time moves the time of their partition.
	MovesTime any
	// NewCodec returns the codec that decodes the records of a topic outside of a task.
	NewCodec func(registry *serde.Registry, topic string) *plan.Codec

	policy Policy
	// read returns the functions for Process and EventTime of a source.
	read  func(*source, *graph.Node) (func([]plan.Record) (int, error), func(*plan.Record) int64)
	write Compile
}

// Ahead is a limit for event times that are ahead of the clock.
type Ahead struct {
	Limit  time.Duration
	Policy Policy
}

// NewTopic returns the code for a topic. eventTime returns the event time of a value. If it is nil, the timestamp of the
// record counts.
//
//go:noinline
func NewTopic[K, V any](spec Input[K, V], eventTime func(V) time.Time) *Topic {
	t := NewWrittenTopic(spec)
	t.NewCodec = sourceCodecs(t, t.NewCodec, eventTime)
	t.read = func(s *source, n *graph.Node) (func([]plan.Record) (int, error), func(*plan.Record) int64) {
		eventTime := eventTime
		if s.internal { // the repartition of a source: its records have their event time as the timestamp
			eventTime = nil
		}
		keys, values := serde.Bind(spec.Key, s.I.place(n, true)), serde.Bind(spec.Value, s.I.place(n, false))
		s.ids = plan.SchemaIDsOf(keys, values)
		decode := recordDecoder(decodeFunc(keys, s.blockSize), valueDecoder(s, values, eventTime != nil), eventTime)
		return readTopic(s, decode, Next[K, V](s.I, n))
	}
	return t
}

// NewWrittenTopic is [NewTopic] for a topic that the operator only writes. Programs compile less code for it.
//
//go:noinline
func NewWrittenTopic[K, V any](spec Input[K, V]) *Topic {
	t := &Topic{policy: spec.Policy, NewCodec: codecs(spec.Key, spec.Value), write: func(i *Instance, n *graph.Node) any {
		bound := Input[K, V]{spec.Policy, serde.Bind(spec.Key, i.place(n, true)), serde.Bind(spec.Value, i.place(n, false))}
		return writeTopic(NewInlet(i, n, bound), i.sinks[n.ID], newStamper(i, n))
	}}
	t.KeyFormat, t.innerKey = t.namesOf(spec.Key, serde.Bind(spec.Key, serde.Place{}))
	t.ValueFormat, t.innerValue = t.namesOf(spec.Value, serde.Bind(spec.Value, serde.Place{}))
	return t
}

// namesOf returns the names of a serde and of the one that stands in for it inside the app.
func (t *Topic) namesOf(own, inner Format) (string, string) {
	if serde.SchemaOf(own) != nil {
		t.Recoded = append(t.Recoded, inner)
	}
	return NameOf(own), NameOf(inner)
}

// Formats returns the names of the serdes in the topic of a node. The code of a source also runs the repartition behind it.
func (t *Topic) Formats(n *graph.Node) (key, value string) {
	if n.Kind == graph.Repartition {
		return t.innerKey, t.innerValue
	}
	return t.KeyFormat, t.ValueFormat
}

// place returns the place of the keys or values in the topic of a node.
func (i *Instance) place(n *graph.Node, key bool) serde.Place {
	if n.Kind == graph.Repartition {
		return serde.Place{}
	}
	return plan.PlaceOf(i.Registry, n.Topic, key)
}

// Format is a serde of any type.
type Format interface{ Name() string }

// NameOf returns the name of a serde, or "" for nil.
func NameOf(f Format) string {
	if f == nil {
		return ""
	}
	return f.Name()
}

// source is a topic that a task reads.
type source struct {
	*site
	index     int // in plan.SubTopology.Sources
	blockSize int // see decodeFunc
	// ahead has the policy for event times that are more than aheadLimit ahead of the clock, or is nil.
	ahead      *site
	aheadLimit time.Duration
	// internal is set for a repartition topic.
	internal  bool
	movesTime any // see Topic
	// decoded is the record that EventTime has decoded last, until Process has used the result.
	decoded *plan.Record
	// postponed is a temporary error of EventTime. The task has then chosen the next record without knowing a time. So Process must
	// fail even if the cause has gone, or the record could be processed before its turn.
	postponed error
	// ids is nil unless a serde of the topic has a schema.
	ids *plan.SchemaIDs
	// keyOnly is the result of forSerdes for a partial aggregate.
	keyOnly plan.Record
}

func newSource(i *Instance, n *graph.Node, t *Topic, index int) *source {
	s := &source{site: newSite(i, n, t.policy), index: index, blockSize: statelessBlock, internal: n.Kind == graph.Repartition}
	s.lags = false // the records of a topic are source records
	if len(i.part.Stores) > 0 {
		s.blockSize = statefulBlock
	}
	if s.internal {
		return s
	}
	if s.movesTime = t.MovesTime; t.Ahead != nil {
		s.ahead, s.aheadLimit = newSite(i, n, t.Ahead.Policy), t.Ahead.Limit
		s.ahead.lags = false
	}
	return s
}

// latest returns the latest event time that is currently allowed.
func (s *source) latest() int64 {
	if s.ahead == nil {
		return math.MaxInt64
	}
	return s.I.Ctx.WallTime() + s.aheadLimit.Milliseconds()
}

// forSerdes returns a record in the form that the serdes of the topic decode, which is valid until the next call. If it is a partial
// aggregate, that is only its key, and combined is the number of records for which it stands.
func (s *source) forSerdes(r *plan.Record) (_ *plan.Record, combined int64) {
	if s.internal {
		if combined = plan.PartialOf(r); combined > 0 {
			s.keyOnly = plan.Record{Key: r.Key, Timestamp: r.Timestamp}
			r = &s.keyOnly
		}
	}
	if s.ids != nil {
		r = s.ids.Prefixed(r)
	}
	return r, combined
}

// undecodable applies the policy to a record that cannot be decoded.
func (s *source) undecodable(err error) error { return (&failure{site: s.site, err: err}).handle() }

// tooFarAhead applies the policy to a record whose event time is not allowed.
func (s *source) tooFarAhead(timestamp int64) error {
	err := fmt.Errorf("the event time %s is ahead of the clock by more than the limit of MaxAhead, %v",
		time.UnixMilli(timestamp).UTC().Format(time.RFC3339), s.aheadLimit)
	return (&failure{site: s.ahead, err: err}).handle()
}

//go:noinline
func readTopic[K, V any](s *source, decode func(*plan.Record, *Record[K, V]) error, next *Outlet[K, V]) (func([]plan.Record) (int, error), func(*plan.Record) int64) {
	i, r := s.I, new(Record[K, V])
	movesTime, _ := s.movesTime.(func(V) bool)
	var eventTime int64 // of r, for Advance
	var combined int64  // the number of records of which r is the partial aggregate, or 0
	merge := func(to any) error {
		next.sent++
		return to.(Sink[K, V])(r)
	}
	read := func(record *plan.Record) error {
		record, combined = s.forSerdes(record)
		if err := decode(record, r); err != nil {
			return err
		}
		eventTime = r.Time.UnixMilli()
		switch {
		case s.internal:
			r.Headers = plan.WithoutStamp(r.Headers)
		case movesTime != nil && (record.Value == nil || !movesTime(r.Value)):
			eventTime = plan.NoTime
		}
		return nil
	}
	guarded := func(record *plan.Record) (err error) {
		defer recoverTo(&err)
		return read(record)
	}
	peek := func(record *plan.Record) int64 {
		s.decoded = nil
		if err := guarded(record); err != nil || r.Time.UnixMilli() > s.latest() {
			if errors.Is(err, plan.ErrTemporary) {
				s.postponed = err
			}
			return plan.NoTime // Process finds the error again, and applies the policy
		}
		s.decoded = record
		return eventTime
	}
	careful := i.Ctx.Careful()
	return func(records []plan.Record) (int, error) {
		i.source = s.index
		allowed := s.latest()
		for j := range records {
			i.record = &records[j]
			var err error
			switch {
			case s.postponed != nil:
				err = s.postponed
			case s.decoded == i.record:
			case careful:
				err = guarded(i.record)
			default:
				err = read(i.record)
			}
			s.decoded = nil
			switch {
			case err != nil:
				err = s.undecodable(err)
			case r.Time.UnixMilli() > allowed && r.Time.UnixMilli() > s.latest(): // the clock may have advanced
				err = s.tooFarAhead(r.Time.UnixMilli())
			default:
				if i.alarm != never {
					if done, err := i.ringBefore(i.record, eventTime); !done {
						i.record = nil
						return j, err
					}
				}
				if i.Stamp = i.Ctx.Advance(i.record, eventTime); combined > 0 {
					err = s.merge(combined, merge)
				} else {
					err = next.Send(r)
				}
			}
			if err != nil {
				return j, err
			}
			if j == len(records)-1 || i.Ctx.Interrupted() {
				i.record, *r = nil, Record[K, V]{} // or each task would keep a record, and with its headers a whole batch
				return j + 1, nil
			}
		}
		return 0, nil
	}, peek
}

// Decode decodes a record outside of a topology.
func Decode[K, V any](keys Serde[K], values Serde[V], in *plan.Record) (*Record[K, V], error) {
	r := new(Record[K, V])
	if err := decoder(keys, values)(plan.SchemaIDsOf(keys, values).Prefixed(in), r); err != nil {
		return nil, err
	}
	return r, nil
}

// decoder returns the function that decodes a record.
func decoder[K, V any](keys Serde[K], values Serde[V]) func(*plan.Record, *Record[K, V]) error {
	return recordDecoder(keys.Decode, values.Decode, nil)
}

// recordDecoder is [decoder] for two functions. See [NewTopic] for eventTime.
//
//go:noinline
func recordDecoder[K, V any](key func([]byte) (K, error), value func([]byte) (V, error), eventTime func(V) time.Time) func(*plan.Record, *Record[K, V]) error {
	nullKey, nullValue := NullCheck[K](), NullCheck[V]()
	return func(in *plan.Record, r *Record[K, V]) (err error) {
		*r = Record[K, V]{Time: At(in.Timestamp), Headers: in.Headers}
		if in.Key == nil {
			r.nullKey = !nullKey.possible()
		} else if r.Key, err = key(in.Key); err != nil {
			return Wrap("key", err)
		}
		if in.Value == nil {
			r.nullValue = !nullValue.possible()
		} else if r.Value, err = value(in.Value); err != nil {
			return Wrap("value", err)
		} else if eventTime != nil {
			timestamp, err := timestampOf(eventTime(r.Value))
			if err != nil {
				return Wrap("EventTime", err)
			}
			r.Time = At(timestamp)
			return nil
		}
		return checkTimestamp(in.Timestamp)
	}
}

// writeTopic returns the operator that writes to a topic. to is its index in plan.SubTopology.Sinks. stamps is nil
// unless it is a repartition topic.
//
//go:noinline
func writeTopic[K, V any](in *Inlet[K, V], to int, stamps *stamper) Sink[K, V] {
	key, value := make([]byte, 0, 64), make([]byte, 0, 256)
	ctx, out, appendValue := in.I.Ctx, new(plan.Record), in.Value.Append
	if stamps != nil {
		appendValue = ValueEncoder(in.I, stamps.node.Inputs[0], in.Value)
	}
	ids := plan.SchemaIDsOf(in.Key, in.Value)
	return func(r *Record[K, V]) error {
		var err error
		*out = plan.Record{Timestamp: r.Time.UnixMilli(), Headers: r.Headers}
		if ids != nil {
			out.Headers = ids.Without(r.Headers)
		}
		if !in.NoKey(r) {
			if key, err = in.Key.Append(key[:0], r.Key); err != nil {
				return in.Handle(Wrap("key", err), r)
			}
			out.Key = NotNil(key)
		}
		if !in.NoValue(r) {
			if value, err = appendValue(value[:0], r.Value); err != nil {
				return in.Handle(Wrap("value", err), r)
			}
			out.Value = NotNil(value)
		}
		if stamps != nil {
			stamps.add(out)
		}
		err = ctx.Emit(to, out)
		if err == nil || !errors.Is(err, plan.ErrRejected) {
			return err
		}
		if emitNow(in.site, to, out, err) {
			return nil
		}
		return in.Handle(err, r)
	}
}

// stamper adds the current stamp to the records for a repartition topic.
type stamper struct {
	i       *Instance
	node    *graph.Node
	headers []plan.Header
	value   []byte
}

func newStamper(i *Instance, n *graph.Node) *stamper {
	if n.Kind != graph.Repartition {
		return nil
	}
	return &stamper{i: i, node: n}
}

// add adds the header if a reader needs it. Sorting needs the whole stamp, but windows only need to know that a record was
// out of order. A header of the user that looks like a stamp must not be the last one.
func (s *stamper) add(r *plan.Record) {
	stamp := s.i.Stamp
	if s.node.Stamped || s.node.Timed && !stamp.Created && stamp.Time != r.Timestamp || plan.HasTimeHeader(r.Headers) {
		s.value = plan.AppendStamp(s.value[:0], stamp, r.Timestamp)
		s.headers = append(append(s.headers[:0], r.Headers...), plan.Header{Key: plan.HeaderTime, Value: s.value})
		r.Headers = s.headers
	}
}

// emitNow writes a rejected result with the current time, and reports whether that worked. A result has the latest
// timestamp of its inputs. One input with a wrong clock must not prevent all later results of its key.
func emitNow(at *site, to int, out *plan.Record, rejected error) bool {
	ctx := at.I.Ctx
	now := ctx.WallTime()
	if !at.lags || out.Timestamp == now {
		return false
	}
	if out.Timestamp = now; ctx.Emit(to, out) != nil {
		return false
	}
	ctx.Warn(at.Operator, fmt.Errorf("the topic rejected the timestamp of a result, which was written with the current time: %w", rejected))
	return true
}
