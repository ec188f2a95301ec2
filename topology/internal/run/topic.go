package run

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Topic reads or writes a topic. [Ends] implements it.
type Topic interface {
	// Formats returns the names of the serdes, or "".
	Formats() (key, value string)
	// read returns the function that processes records of a source.
	read(i *Instance, n *graph.Node, source int) func([]plan.Record) (int, error)
	// write returns the sink[K, V] that writes to the topic of the node.
	write(i *Instance, n *graph.Node) any
}

// Ends are the ends of a topic: where sub-topologies read and write it.
type Ends[K, V any] struct {
	Input[K, V]
	// EventTime returns the event time of a value. If it is nil, the timestamp of the record counts.
	EventTime func(V) time.Time
	// Ahead limits how far the event time may be ahead of the clock, or is nil.
	Ahead *Ahead
}

// Ahead is a limit for event times that are ahead of the clock.
type Ahead struct {
	Limit  time.Duration
	Policy Policy
}

// Formats implements [Topic].
func (e Ends[K, V]) Formats() (key, value string) {
	if e.Key != nil {
		key = e.Key.Name()
	}
	if e.Value != nil {
		value = e.Value.Name()
	}
	return key, value
}

func (e Ends[K, V]) read(i *Instance, n *graph.Node, source int) func([]plan.Record) (int, error) {
	next, in := next[K, V](i, n), e.at(i, n)
	in.lags = false // the records of a topic are source records
	blockSize := statelessBlock
	if len(i.part.Stores) > 0 {
		blockSize = statefulBlock
	}
	decode := e.decoder(blockSize)
	if i.ctx.Careful() {
		unguarded := decode
		decode = func(record *plan.Record, r *Record[K, V]) (err error) {
			defer recoverTo(&err)
			return unguarded(record, r)
		}
	}
	// latest returns the latest event time that is currently allowed.
	latest, ahead := func() int64 { return math.MaxInt64 }, in
	if e.Ahead != nil && n.Kind == graph.Source {
		latest = func() int64 { return i.ctx.WallTime() + e.Ahead.Limit.Milliseconds() }
		ahead = Input[K, V]{e.Ahead.Policy, e.Key, e.Value}.at(i, n)
		ahead.lags = false
	}
	r := new(Record[K, V])
	i.unreadable = append(i.unreadable, in.unreadable)
	return func(records []plan.Record) (int, error) {
		i.source = source
		allowed := latest()
		for j := range records {
			i.record = &records[j]
			err := decode(&records[j], r)
			switch {
			case err != nil:
				err = in.handle(err, nil)
			case r.Timestamp > allowed && r.Timestamp > latest(): // the clock may have advanced
				err = ahead.handle(fmt.Errorf("the event time %s is ahead of the clock by more than the limit of MaxAhead, %v",
					r.Time().Format(time.RFC3339), e.Ahead.Limit), nil)
			default:
				i.ctx.Advance(source, r.Timestamp)
				err = next.send(r)
			}
			if err != nil {
				return j, err
			}
			if i.ctx.Interrupted() {
				i.record = nil
				return j + 1, nil
			}
		}
		i.record = nil
		return len(records), nil
	}
}

// Decode decodes a record outside of a topology.
func (e Ends[K, V]) Decode(in *plan.Record) (*Record[K, V], error) {
	r := new(Record[K, V])
	if err := e.decoder(0)(in, r); err != nil {
		return nil, err
	}
	return r, nil
}

// decoder returns the function that decodes a record. See [decodeFunc] for blockSize.
func (e Ends[K, V]) decoder(blockSize int) func(*plan.Record, *Record[K, V]) error {
	nullKey, nullValue := nullCheck[K](), nullCheck[V]()
	key, value := decodeFunc(e.Key, blockSize), decodeFunc(e.Value, blockSize)
	return func(in *plan.Record, r *Record[K, V]) (err error) {
		*r = Record[K, V]{Timestamp: in.Timestamp, Headers: in.Headers}
		if in.Key == nil {
			r.nullKey = !nullKey.possible()
		} else if r.Key, err = key(in.Key); err != nil {
			return fmt.Errorf("key: %w", err)
		}
		if in.Value == nil {
			r.nullValue = !nullValue.possible()
		} else if r.Value, err = value(in.Value); err != nil {
			return fmt.Errorf("value: %w", err)
		} else if e.EventTime != nil {
			if r.Timestamp, err = timestampOf(e.EventTime(r.Value)); err != nil {
				return fmt.Errorf("EventTime: %w", err)
			}
			return nil
		}
		return checkTimestamp(r.Timestamp)
	}
}

func (e Ends[K, V]) write(i *Instance, n *graph.Node) any {
	ctx, to, in := i.ctx, i.sinks[n.ID], e.at(i, n)
	key, value := make([]byte, 0, 64), make([]byte, 0, 256)
	out := new(plan.Record)
	return sink[K, V](func(r *Record[K, V]) error {
		var err error
		*out = plan.Record{Timestamp: r.Timestamp, Headers: r.Headers}
		if !in.noKey(r) {
			if key, err = e.Key.Append(key[:0], r.Key); err != nil {
				return in.handle(fmt.Errorf("key: %w", err), r)
			}
			out.Key = notNil(key)
		}
		if !in.noValue(r) {
			if value, err = e.Value.Append(value[:0], r.Value); err != nil {
				return in.handle(fmt.Errorf("value: %w", err), r)
			}
			out.Value = notNil(value)
		}
		err = ctx.Emit(to, out)
		if err == nil || !errors.Is(err, plan.ErrRejected) {
			return err
		}
		if now := ctx.WallTime(); n.Lags && out.Timestamp != now {
			// A result has the latest timestamp of its inputs. One input with a wrong clock must not
			// prevent all later results of its key.
			if out.Timestamp = now; ctx.Emit(to, out) == nil {
				ctx.Warn(n.Name, fmt.Errorf("the topic rejected the timestamp of a result, which was written with the current time: %w", err))
				return nil
			}
		}
		return in.handle(err, r)
	})
}
