package run

import (
	"errors"
	"fmt"
	"math"
	"runtime"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// source is a topic that a task reads.
type source struct {
	*site
	index int // in plan.SubTopology.Sources
	// ahead has the policy for event times that exceed aheadLimit. Both are nil if there is no limit.
	ahead      *site
	aheadLimit *Ahead
	// internal is set for a repartition topic.
	internal  bool
	isolating bool           // see plan.Context.Isolating
	origins   *originStamper // nil unless the topic has KeepsOrigin
	// gate is nil for a repartition topic, and if the task needs none.
	gate plan.StepGate
	// allowed is the latest allowed event time when the current batch began.
	allowed int64

	decoder decoder
	decodedRecord
	next *AnyOutlet
	// sendEach is nil unless a record can hold several values. It passes each of them to next.
	sendEach func() error

	// peeked is the record that EventTime most recently decoded. It saves Process from decoding that record again.
	peeked *plan.Record
	// postponed is a temporary error that EventTime ran into at the offset postponedAt. The task then chose the next record without
	// knowing its time, so Process must fail there even if the cause has cleared up. Otherwise the record could be processed out of order.
	postponed   error
	postponedAt int64
	// ids is nil unless a serde of the topic has a schema.
	ids *plan.SchemaIDs
	// keyOnly is the scratch record that forSerdes returns for a partial aggregate.
	keyOnly plan.Record
	// before is the callback registered with [Instance.BeforeRecords], or nil.
	before func(*plan.Record) (bool, error)
}

// decodedRecord is a source's most recently decoded record. The source decodes all records into the same memory.
type decodedRecord struct {
	record AnyRecord
	// envelope and value point into record. value is a *V.
	envelope *Envelope
	value    any

	advanceTo   int64 // the event time, or plan.NoTime if the record must not advance partition time
	combined    int64 // for a partial aggregate, the number of records in it; otherwise 0
	provisional bool
	rejected    *retractor // nil unless a filter in another task has rejected the record, see rejections.go
}

func newSource(i *Instance, n *graph.Node, t *Topic, index int) *source {
	s := &source{site: newSite(i, n, t.input.Policy), index: index, internal: n.Role == prop.Repartition}
	s.before = i.before[n.ID]
	s.isolating = i.Ctx.Isolating()
	s.lags = false   // errors here can always name their record, even if the topic's writer lags
	if !s.internal { // in a repartition topic, the timestamp is already the event time
		s.useTimeOptions(n, t)
		s.gate, _ = i.Ctx.(plan.StepGate)
	}
	if t.KeepsOrigin && !s.internal {
		s.origins = newOriginStamper(i.Ctx.TopicName(index), i.Ctx.Task().Partition)
	}
	s.prepareDecoder(n, t)
	s.next = NextAny(i, n, t.input.Records)
	return s
}

func (s *source) useTimeOptions(n *graph.Node, t *Topic) {
	s.decoder.eventTime = t.EventTime
	s.decoder.movesTime = t.MovesTime
	if t.Ahead != nil {
		s.ahead = newSite(s.I, n, t.Ahead.Policy)
		s.aheadLimit = t.Ahead
		s.ahead.lags = false
	}
}

func (s *source) prepareDecoder(n *graph.Node, t *Topic) {
	input := t.boundTo(s.I, n)
	s.record = input.Records.newRecord()
	s.envelope = input.Records.Envelope(s.record)
	s.value = input.Records.value.reflect(s.record).Addr().Interface()
	s.ids = plan.SchemaIDsOf(input.Serdes())

	blockSize := statelessBlock
	if len(s.I.part.Stores) > 0 {
		blockSize = statefulBlock
	}
	s.decoder.input = input
	s.decoder.key = input.key.taskDecoder(blockSize)
	if t.input.Unpacks() && !s.internal {
		s.unpackValues(n, t.input)
	} else {
		s.decoder.value = s.valueDecoder(input, blockSize)
	}
}

// fireBefore runs the callback and the timers that must precede a record. It reports whether they all finished.
func (s *source) fireBefore(r *plan.Record, eventTime int64) (done bool, err error) {
	if s.before != nil {
		if done, err := s.before(r); !done || s.I.Timers.isEmpty() {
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
	return s.aheadLimit.latest(s.I.Ctx.WallTime())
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

// read decodes a record into s.decodedRecord.
func (s *source) read(record *plan.Record) error {
	offset := record.Offset
	record, s.combined = s.forSerdes(record)
	if err := s.decoder.decode(record, s.record); err != nil {
		return err
	}
	if s.origins != nil {
		s.envelope.Headers = s.origins.add(s.envelope.Headers, offset)
	}
	s.advanceTo = s.envelope.Time.UnixMilli()
	s.provisional = len(record.Headers) > 0 && plan.IsProvisional(record.Headers)
	switch {
	case s.internal:
		s.envelope.Headers = plan.WithoutStamp(s.envelope.Headers)
		s.rejected = s.I.takeRetractor(s.envelope)
	case s.provisional, !s.decoder.moves(s.record):
		s.advanceTo = plan.NoTime
	}
	return nil
}

// eventTime implements [Instance.EventTime] for this source.
func (s *source) eventTime(record *plan.Record) (int64, bool) {
	s.peeked = nil
	if err := decodeRecord(s.index, record.Offset, s, record); err != nil || s.envelope.Time.UnixMilli() > s.latest() {
		if errors.Is(err, plan.ErrTemporary) && !s.isPostponed(record.Offset) {
			s.postponed = err
			s.postponedAt = record.Offset
		}
		return plan.NoTime, !s.isPostponed(record.Offset) // Process will hit the same error and apply the policy
	}
	s.peeked = record
	return s.advanceTo, true
}

func (s *source) isPostponed(offset int64) bool { return s.postponed != nil && offset >= s.postponedAt }

// process implements [Instance.Process] for this source.
func (s *source) process(records []plan.Record) (int, error) {
	i := s.I
	i.source = s.index
	s.allowed = s.latest()
	for j := range records {
		i.record = &records[j]
		if done, err := processRecord(s.index, records[j].Offset, s); !done {
			return j, err
		}
		if j == len(records)-1 || i.Ctx.Interrupted() {
			// Release the record, because its headers would keep a whole batch in memory.
			i.record = nil
			s.decoder.clear(s.record)
			return j + 1, nil
		}
	}
	return 0, nil
}

// send passes the decoded record downstream.
func (s *source) send() error {
	if s.sendEach != nil {
		return s.sendEach()
	}
	return s.next.Send(s.record)
}

// decodeRecord calls s.read, and turns a panic into an error. Its first two arguments are for [Instance.Locate].
//
//go:noinline
func decodeRecord(index int, offset int64, s *source, record *plan.Record) (err error) {
	defer plan.Catch(&err)
	err = s.read(record)
	runtime.KeepAlive(index)
	runtime.KeepAlive(offset)
	return err
}

// processRecord passes the current record through the operators. done is false after an error, or if the task must offer
// the record again. The first two arguments are for [Instance.Locate].
//
//go:noinline
func processRecord(index int, offset int64, s *source) (done bool, err error) {
	i := s.I
	r := s.envelope
	switch {
	case s.isPostponed(offset):
		err = s.postponed
	case s.peeked == i.record:
	case s.isolating:
		err = decodeRecord(index, offset, s, i.record)
	default:
		err = s.read(i.record)
	}
	s.peeked = nil
	switch {
	case err != nil:
		err = s.undecodable(err)
	case r.Time.UnixMilli() > s.allowed && r.Time.UnixMilli() > s.latest(): // reread the clock, since s.allowed may be outdated
		err = s.refuse(&failure{site: s.ahead, err: s.aheadLimit.exceededBy(r.Time.UnixMilli())})
	case s.gate != nil && !s.gate.Admits(i.record, s.advanceTo):
		i.record = nil
		return false, nil
	default:
		if s.before != nil || !i.Timers.isEmpty() {
			if done, err := s.fireBefore(i.record, s.advanceTo); !done {
				i.record = nil
				return false, err
			}
		}
		i.Stamp = i.Ctx.Advance(i.record, s.advanceTo)
		if s.advanceTo == plan.NoTime && !s.provisional {
			i.Ctx.NoteTime(r.Time.UnixMilli())
		}
		if i.Redrive != nil {
			i.Stamp.Letter = i.Redrive.letter
		}
		i.steps = 0
		if s.combined > 0 {
			err = s.merge()
		} else if s.provisional {
			err = s.sendProvisional()
		} else if s.rejected != nil {
			err = s.rejected.retract(s.send)
		} else if i.Tracer != nil {
			err = s.sendTraced(&r.Headers, s.value, s.send)
		} else {
			err = s.send()
		}
		i.Stamp.RebuiltIn = 0 // whatever the stores emit later doesn't come from this record
		i.Stamp.Letter = nil
	}
	runtime.KeepAlive(index)
	runtime.KeepAlive(offset)
	return err == nil, err
}

// errNoMerger reports a partial aggregate that was written by a different version of the program, and that this
// version can't merge.
var errNoMerger = errors.New("no aggregation of this program can merge it: process it with the version of the program that has written it")

// merge passes the current record, a partial aggregate, to its aggregation.
func (s *source) merge() error {
	i := s.I
	id := s.aggregationOfPartial()
	if id == graph.None {
		return s.undecodable(fmt.Errorf("the record is an aggregate of %d records, but %w", s.combined, errNoMerger))
	}
	if i.skipsRedriven(id) {
		return nil
	}
	if i.Stamp.RebuiltIn != 0 && i.isIncluded(i.rebuiltIn(i.Graph.Nodes[id])) {
		return nil
	}
	i.Partial = Partial{i.Graph.Nodes[id].Name, s.combined, i.record.Value}
	defer func() { i.Partial = Partial{} }()
	aggregation := i.nodes.byID[id].sink(0)
	aggregation.Records.mustDescribe(s.next.records.prototype)
	s.next.sent += uint64(s.combined)
	return toOperator(id, aggregation.Process, s.record)
}

// aggregationOfPartial returns the node to which the current partial aggregate belongs, or graph.None. A previous program
// may have written it for another aggregation than the one that this program would combine.
func (s *source) aggregationOfPartial() int {
	i := s.I
	if wasInFlight := i.Stamp.RebuiltIn != 0 && i.Redrive == nil; wasInFlight {
		for _, records := range i.Time.deployment.InFlight[i.Ctx.TopicName(s.index)] {
			if records.PartialsOf != "" && records.Includes(i.Ctx.Task().Partition, i.record.Offset) {
				return s.readerWithStore(records.PartialsOf)
			}
		}
	}
	return i.Graph.Nodes[s.node].Aggregation
}

func (s *source) readerWithStore(name string) int {
	for _, id := range s.I.Graph.Readers(s.node) {
		if store := s.I.Graph.Nodes[id].Store; store != nil && store.Name == name {
			return id
		}
	}
	return graph.None
}
