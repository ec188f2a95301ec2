package run

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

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
	isolating bool // see plan.Context.Isolating
	movesTime any  // see Topic
	// decoded is the record that EventTime most recently decoded. It saves Process from decoding that record again.
	decoded *plan.Record
	// postponed is a temporary error that EventTime ran into. The task then chose the next record without knowing its
	// time, so Process must fail even if the cause has cleared up. Otherwise the record could be processed out of order.
	postponed error
	// ids is nil unless a serde of the topic has a schema.
	ids *plan.SchemaIDs
	// keyOnly is the scratch record that forSerdes returns for a partial aggregate.
	keyOnly plan.Record
	// before is the callback registered with [Instance.BeforeRecords], or nil.
	before func(timestamp int64) (bool, error)
}

func newSource(i *Instance, n *graph.Node, t *Topic, index int) *source {
	s := &source{site: newSite(i, n, t.policy), index: index, blockSize: statelessBlock, internal: n.Role == prop.Repartition}
	s.before = i.before[n.ID]
	s.isolating = i.Ctx.Isolating()
	s.lags = false // errors here can always name their record, even if the topic's writer lags
	if len(i.part.Stores) > 0 {
		s.blockSize = statefulBlock
	}
	if s.internal {
		return s
	}
	s.movesTime = t.MovesTime
	if t.Ahead != nil {
		s.ahead = newSite(i, n, t.Ahead.Policy)
		s.aheadLimit = t.Ahead.Limit
		s.ahead.lags = false
	}
	return s
}

// fireBefore runs the callback and the timers that must precede a record. It reports whether they all finished.
func (s *source) fireBefore(r *plan.Record, eventTime int64) (done bool, err error) {
	if s.before != nil {
		if done, err := s.before(r.Timestamp); !done || s.I.Timers.next == Never {
			return done, err
		}
	}
	return s.I.Timers.fireBefore(r, eventTime)
}

// latest returns the latest event time that is currently allowed.
func (s *source) latest() int64 {
	if s.ahead == nil {
		return math.MaxInt64
	}
	return s.I.Ctx.WallTime() + s.aheadLimit.Milliseconds()
}

// forSerdes prepares a record for the topic's serdes. The result is valid until the next call. For a partial
// aggregate, it omits the value, and combined is the number of records in the aggregate.
func (s *source) forSerdes(r *plan.Record) (_ *plan.Record, combined int64) {
	if s.internal {
		combined = plan.PartialOf(r)
		if combined > 0 {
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
func (s *source) undecodable(err error) error {
	if errors.Is(err, plan.ErrStray) {
		s.I.Drop(s.site.Operator, plan.DropError, err)
		return nil
	}
	return s.refuse(&failure{site: s.site, err: err})
}

// tooFarAhead applies the policy to a record whose event time is not allowed.
func (s *source) tooFarAhead(timestamp int64) error {
	err := fmt.Errorf("the event time %s is ahead of the clock by more than the limit of MaxAhead, %v",
		time.UnixMilli(timestamp).UTC().Format(time.RFC3339), s.aheadLimit)
	return s.refuse(&failure{site: s.ahead, err: err})
}

// recordInfo describes a source's most recently decoded record.
type recordInfo struct {
	eventTime   int64 // for Advance; plan.NoTime if the record must not advance partition time
	combined    int64 // for a partial aggregate, the number of records in it; otherwise 0
	provisional bool
}

// sourceDecoder returns a function that decodes a record into r and info.
//
//go:noinline
func sourceDecoder[K, V any](
	s *source, decode func(*plan.Record, *Record[K, V]) error, r *Record[K, V], info *recordInfo,
) func(*plan.Record) error {
	null := NullCheck[V]()
	movesTime, _ := s.movesTime.(func(V) bool)
	return func(record *plan.Record) error {
		record, info.combined = s.forSerdes(record)
		if err := decode(record, r); err != nil {
			return err
		}
		info.eventTime = r.Time.UnixMilli()
		info.provisional = len(record.Headers) > 0 && plan.IsProvisional(record.Headers)
		switch {
		case s.internal:
			r.Headers = plan.WithoutStamp(r.Headers)
		case info.provisional:
			info.eventTime = plan.NoTime
		case movesTime != nil:
			if record.Value == nil || null.IsNull(r.Value) || !movesTime(r.Value) {
				info.eventTime = plan.NoTime
			}
		}
		return nil
	}
}

// typedSource pairs a source with its most recently decoded record.
type typedSource[K, V any] struct {
	source *source
	record Record[K, V]
	info   recordInfo
	// allowed is the latest allowed event time when the current batch began.
	allowed int64
	// read decodes into record and info. send passes record to next, and merge passes it to an aggregation.
	read  func(*plan.Record) error
	next  *Outlet[K, V]
	send  func() error
	merge func(to any) error
}

//go:noinline
func readTopic[K, V any](s *source, decode func(*plan.Record, *Record[K, V]) error, next *Outlet[K, V]) sourceFuncs {
	i := s.I
	t := &typedSource[K, V]{source: s, next: next}
	r := &t.record
	t.read = sourceDecoder(s, decode, r, &t.info)
	t.send = func() error { return next.Send(r) }
	t.merge = func(to any) error {
		next.sent += uint64(t.info.combined)
		return to.(Sink[K, V])(r)
	}
	peek := func(record *plan.Record) (int64, bool) {
		s.decoded = nil
		if err := decodeRecord(s.index, record.Offset, t.read, record); err != nil || r.Time.UnixMilli() > s.latest() {
			if errors.Is(err, plan.ErrTemporary) {
				s.postponed = err
			}
			return plan.NoTime, s.postponed == nil // Process will hit the same error and apply the policy
		}
		s.decoded = record
		return t.info.eventTime, true
	}
	process := func(records []plan.Record) (int, error) {
		i.source = s.index
		t.allowed = s.latest()
		for j := range records {
			i.record = &records[j]
			if done, err := processRecord(s.index, records[j].Offset, t); !done {
				return j, err
			}
			if j == len(records)-1 || i.Ctx.Interrupted() {
				// Release the record, because its headers would keep a whole batch in memory.
				i.record = nil
				*r = Record[K, V]{}
				return j + 1, nil
			}
		}
		return 0, nil
	}
	return sourceFuncs{process, peek}
}

// decodeRecord calls read, and turns a panic into an error. Its first two arguments are for [Instance.Locate].
//
//go:noinline
func decodeRecord(index int, offset int64, read func(*plan.Record) error, record *plan.Record) (err error) {
	defer RecoverTo(&err)
	err = read(record)
	runtime.KeepAlive(index)
	runtime.KeepAlive(offset)
	return err
}

// processRecord passes the current record through the operators. done is false after an error, or if the task was interrupted
// while earlier timers fired. The first two arguments are for [Instance.Locate].
//
//go:noinline
func processRecord[K, V any](index int, offset int64, t *typedSource[K, V]) (done bool, err error) {
	s := t.source
	i := s.I
	r := &t.record
	switch {
	case s.postponed != nil:
		err = s.postponed
	case s.decoded == i.record:
	case s.isolating:
		err = decodeRecord(index, offset, t.read, i.record)
	default:
		err = t.read(i.record)
	}
	s.decoded = nil
	switch {
	case err != nil:
		err = s.undecodable(err)
	case r.Time.UnixMilli() > t.allowed && r.Time.UnixMilli() > s.latest(): // reread the clock, since t.allowed may be outdated
		err = s.tooFarAhead(r.Time.UnixMilli())
	default:
		if s.before != nil || i.Timers.next != Never {
			if done, err := s.fireBefore(i.record, t.info.eventTime); !done {
				i.record = nil
				return false, err
			}
		}
		i.Stamp = i.Ctx.Advance(i.record, t.info.eventTime)
		i.steps = 0
		if t.info.combined > 0 {
			err = s.merge(t.info.combined, t.merge)
		} else if t.info.provisional {
			err = s.sendProvisional(t.send)
		} else if i.Tracer != nil {
			err = s.sendTraced(&r.Headers, &r.Value, t.send)
		} else {
			err = t.next.Send(r)
		}
		i.Stamp.InHeadStart = false // whatever the stores emit later doesn't come from this record
	}
	runtime.KeepAlive(index)
	runtime.KeepAlive(offset)
	return err == nil, err
}

// errNoMerger reports a partial aggregate that was written by a different version of the program, and that this
// version can't merge.
var errNoMerger = errors.New("no aggregation of this program can merge it: process it with the version of the program that has written it")

// merge passes the current record, a partial aggregate, to its aggregation. send calls the aggregation with the
// record's key and time.
func (s *source) merge(records int64, send func(to any) error) error {
	i := s.I
	n := s.I.Graph.Nodes[s.node]
	if n.Aggregation == graph.None {
		return s.undecodable(fmt.Errorf("the record is an aggregate of %d records, but %w", records, errNoMerger))
	}
	i.Partial = Partial{i.Graph.Nodes[n.Aggregation].Name, records, i.record.Value}
	defer func() { i.Partial = Partial{} }()
	return inOperator(n.Aggregation, func() error { return send(i.nodes.byID[n.Aggregation].sink(0)) })
}
