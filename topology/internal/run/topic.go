package run

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Topic reads and writes a topic.
type Topic struct {
	// KeyFormat and ValueFormat are the names of the serdes, or "".
	KeyFormat, ValueFormat string
	// Ahead limits how far the event time may be ahead of the clock, or is nil.
	Ahead *Ahead

	policy Policy
	// read returns the function that processes the records of a source.
	read  func(*source, *graph.Node) func([]plan.Record) (int, error)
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
	return &Topic{
		KeyFormat: NameOf(spec.Key), ValueFormat: NameOf(spec.Value), policy: spec.Policy,
		read: func(s *source, n *graph.Node) func([]plan.Record) (int, error) {
			return readTopic(s, decoder(spec.Key, spec.Value, eventTime, s.blockSize), Next[K, V](s.I, n))
		},
		write: func(i *Instance, n *graph.Node) any { return writeTopic(NewInlet(i, n, spec), i.sinks[n.ID]) },
	}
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
}

func newSource(i *Instance, n *graph.Node, t *Topic, index int) *source {
	s := &source{site: newSite(i, n, t.policy), index: index, blockSize: statelessBlock}
	s.lags = false // the records of a topic are source records
	if len(i.part.Stores) > 0 {
		s.blockSize = statefulBlock
	}
	if t.Ahead != nil && n.Kind == graph.Source {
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

// undecodable applies the policy to a record that cannot be decoded.
func (s *source) undecodable(err error) error { return (&failure{site: s.site, err: err}).handle() }

// tooFarAhead applies the policy to a record whose event time is not allowed.
func (s *source) tooFarAhead(timestamp int64) error {
	err := fmt.Errorf("the event time %s is ahead of the clock by more than the limit of MaxAhead, %v",
		time.UnixMilli(timestamp).UTC().Format(time.RFC3339), s.aheadLimit)
	return (&failure{site: s.ahead, err: err}).handle()
}

// unreadable applies the policy to offsets that cannot be read.
func (s *source) unreadable(first, last int64, err error) error {
	ctx := s.I.Ctx
	if !s.Policy.Skip {
		return &plan.OperatorError{Operator: s.Operator, Topic: ctx.TopicName(s.I.source), Partition: ctx.Task().Partition, Offset: first, Err: err}
	}
	ctx.Lost(s.I.source, first, last, err)
	return nil
}

//go:noinline
func readTopic[K, V any](s *source, decode func(*plan.Record, *Record[K, V]) error, next *Outlet[K, V]) func([]plan.Record) (int, error) {
	i, r := s.I, new(Record[K, V])
	if i.Ctx.Careful() {
		unguarded := decode
		decode = func(record *plan.Record, r *Record[K, V]) (err error) {
			defer recoverTo(&err)
			return unguarded(record, r)
		}
	}
	return func(records []plan.Record) (int, error) {
		i.source = s.index
		allowed := s.latest()
		for j := range records {
			i.record = &records[j]
			err := decode(&records[j], r)
			switch {
			case err != nil:
				err = s.undecodable(err)
			case r.Timestamp > allowed && r.Timestamp > s.latest(): // the clock may have advanced
				err = s.tooFarAhead(r.Timestamp)
			default:
				i.Ctx.Advance(s.index, r.Timestamp)
				err = next.Send(r)
			}
			if err != nil {
				return j, err
			}
			if i.Ctx.Interrupted() {
				i.record = nil
				return j + 1, nil
			}
		}
		i.record = nil
		return len(records), nil
	}
}

// Decode decodes a record outside of a topology.
func Decode[K, V any](keys Serde[K], values Serde[V], in *plan.Record) (*Record[K, V], error) {
	r := new(Record[K, V])
	if err := decoder(keys, values, nil, 0)(in, r); err != nil {
		return nil, err
	}
	return r, nil
}

// decoder returns the function that decodes a record. See [NewTopic] for eventTime, and [decodeFunc] for blockSize.
func decoder[K, V any](keys Serde[K], values Serde[V], eventTime func(V) time.Time, blockSize int) func(*plan.Record, *Record[K, V]) error {
	nullKey, nullValue := NullCheck[K](), NullCheck[V]()
	key, value := decodeFunc(keys, blockSize), decodeFunc(values, blockSize)
	return func(in *plan.Record, r *Record[K, V]) (err error) {
		*r = Record[K, V]{Timestamp: in.Timestamp, Headers: in.Headers}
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
			if r.Timestamp, err = timestampOf(eventTime(r.Value)); err != nil {
				return Wrap("EventTime", err)
			}
			return nil
		}
		return checkTimestamp(r.Timestamp)
	}
}

// writeTopic returns the operator that writes to a topic. to is its index in plan.SubTopology.Sinks.
//
//go:noinline
func writeTopic[K, V any](in *Inlet[K, V], to int) Sink[K, V] {
	key, value := make([]byte, 0, 64), make([]byte, 0, 256)
	ctx, out := in.I.Ctx, new(plan.Record)
	return func(r *Record[K, V]) error {
		var err error
		*out = plan.Record{Timestamp: r.Timestamp, Headers: r.Headers}
		if !in.NoKey(r) {
			if key, err = in.Key.Append(key[:0], r.Key); err != nil {
				return in.Handle(Wrap("key", err), r)
			}
			out.Key = NotNil(key)
		}
		if !in.NoValue(r) {
			if value, err = in.Value.Append(value[:0], r.Value); err != nil {
				return in.Handle(Wrap("value", err), r)
			}
			out.Value = NotNil(value)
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
