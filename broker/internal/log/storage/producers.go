package storage

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
)

// rememberedBatches is how many recent batches the log tracks per producer, so that it can answer a retry with the
// original offsets. An idempotent producer has at most five requests in flight.
const rememberedBatches = 5

type producerBatch struct {
	lastSequence int32
	offsetDelta  int32
	lastOffset   int64
	timestamp    int64 // Unix milliseconds
}

func (b *producerBatch) firstSequence() int32 {
	return record.AddSequence(b.lastSequence, -b.offsetDelta)
}

// producer is the state of one producer ID. batches[:count] holds its most recent batches in the current epoch,
// oldest first.
type producer struct {
	id               int64
	epoch            int16
	count            int8
	batches          [rememberedBatches]producerBatch
	coordinatorEpoch int32
	txnStart         int64 // first offset of the open transaction, or -1
	timestamp        int64 // timestamp of the last batch or marker, in Unix milliseconds
	// seen is the broker's time, in milliseconds, when the producer's last batch or marker was appended. seenAt is that
	// batch's offset. Expiry can't rely on timestamp alone, or a producer could expire while it is writing old records.
	seen, seenAt int64
	// ended counts the producer's transaction markers since the log was opened. See TransactionState.Ended.
	ended uint32
}

func newProducer(id int64) producer {
	return producer{id: id, epoch: record.NoProducerEpoch, coordinatorEpoch: -1, txnStart: -1, timestamp: record.NoTimestamp}
}

func (p *producer) lastSequence() int32 {
	if p.count == 0 {
		return record.NoSequence
	}
	return p.batches[p.count-1].lastSequence
}

// duplicate returns the original batch if b is a retry.
func (s *producers) duplicate(b record.Batch) (producerBatch, bool) {
	p := s.byID[b.ProducerID()]
	if p == nil || b.ProducerEpoch() != p.epoch || b.BaseSequence() == record.NoSequence {
		return producerBatch{}, false
	}
	for _, old := range p.batches[:p.count] {
		if old.firstSequence() == b.BaseSequence() && old.lastSequence == b.LastSequence() {
			return old, true
		}
	}
	return producerBatch{}, false
}

// completedTxn is a transaction with its marker in the log.
type completedTxn struct {
	producerID  int64
	firstOffset int64
	lastOffset  int64 // the marker's offset
	aborted     bool
}

// endMarker is the control record that ends a transaction.
type endMarker struct {
	commit           bool
	coordinatorEpoch int32
}

// These are the types of the control record that ends a transaction:
//
//	key    version int16 | type int16, 0 abort, 1 commit
//	value  version int16 | coordinator epoch int32
const (
	markerAbort  = 0
	markerCommit = 1
)

// AppendMarker appends to dst the control batch that ends a transaction. timestamp is in ms.
func AppendMarker(dst []byte, producerID int64, epoch int16, commit bool, coordinatorEpoch int32, timestamp int64) []byte {
	kind := uint16(markerAbort)
	if commit {
		kind = markerCommit
	}
	key := binary.BigEndian.AppendUint16([]byte{0, 0}, kind)
	value := binary.BigEndian.AppendUint32([]byte{0, 0}, uint32(coordinatorEpoch))
	b := record.NewBuilder(record.CodecNone)
	b.SetProducer(producerID, epoch, record.NoSequence)
	b.SetTransactional()
	b.SetControl()
	b.Append(timestamp, key, value, nil)
	return b.Build(dst)
}

// ParseMarker reports whether a control batch ends a transaction, and whether it commits it.
func ParseMarker(b record.Batch) (commit, ok bool, err error) {
	marker, ok, err := parseMarker(b)
	return marker.commit, ok, err
}

// parseMarker decodes a transaction marker. ok is false for other control records, and for batches
// whose marker was removed by compaction.
func parseMarker(b record.Batch) (marker endMarker, ok bool, err error) {
	it := record.NewIterator(b, record.MaxRecordsBytes)
	defer it.Close()
	if !it.Next() {
		return marker, false, it.Err()
	}
	r := it.Record()
	if len(r.Key) < 4 {
		return marker, false, fmt.Errorf("%w: control record with a key of %d bytes", ErrInvalidBatch, len(r.Key))
	}
	kind := int16(binary.BigEndian.Uint16(r.Key[2:]))
	if kind != markerAbort && kind != markerCommit {
		return marker, false, nil
	}
	if len(r.Value) < 6 {
		return marker, false, fmt.Errorf("%w: transaction marker with a value of %d bytes", ErrInvalidBatch, len(r.Value))
	}
	return endMarker{commit: kind == markerCommit, coordinatorEpoch: int32(binary.BigEndian.Uint32(r.Value[2:]))}, true, nil
}

// check returns an error if Kafka's rules for epochs and sequence numbers forbid appending b. An unknown producer may
// start at any sequence number.
func (p *producer) check(b record.Batch) error {
	epoch := b.ProducerEpoch()
	first := b.BaseSequence()
	if epoch < p.epoch {
		return fmt.Errorf("%w: producer %d sent epoch %d, newest is %d", ErrInvalidProducerEpoch, p.id, epoch, p.epoch)
	}
	if b.IsControl() || first == record.NoSequence {
		return nil // markers and coordinator batches have no sequence numbers
	}
	if epoch != p.epoch {
		if first != 0 && p.epoch != record.NoProducerEpoch {
			return fmt.Errorf("%w: producer %d starts epoch %d with %d, must be 0", ErrOutOfOrderSequence, p.id, epoch, first)
		}
	} else if last := p.lastSequence(); int64(first) != int64(last)+1 && !(first == 0 && last == math.MaxInt32) {
		return fmt.Errorf("%w: producer %d sent %d after %d", ErrOutOfOrderSequence, p.id, first, last)
	}
	if p.txnStart >= 0 && !b.IsTransactional() {
		return fmt.Errorf("%w: producer %d has a transaction open since offset %d", ErrInvalidTxnState, p.id, p.txnStart)
	}
	return nil
}

// checkMarker returns an error if a transaction marker has a stale producer epoch or coordinator epoch.
func (p *producer) checkMarker(b record.Batch, m endMarker) error {
	if b.ProducerEpoch() < p.epoch {
		return fmt.Errorf("%w: marker of producer %d with epoch %d, newest is %d", ErrInvalidProducerEpoch, p.id, b.ProducerEpoch(), p.epoch)
	}
	if m.coordinatorEpoch < p.coordinatorEpoch {
		return fmt.Errorf("%w: marker of producer %d from coordinator epoch %d, newest is %d", ErrCoordinatorFenced, p.id, m.coordinatorEpoch, p.coordinatorEpoch)
	}
	return nil
}

func (p *producer) setEpoch(epoch int16) {
	if epoch != p.epoch {
		p.epoch = epoch
		p.count = 0
	}
}

// remember appends b to batches[:count], and returns the new count. If batches is full, it drops the oldest one.
func remember(batches *[rememberedBatches]producerBatch, count int, b record.Batch) int {
	if count == rememberedBatches {
		copy(batches[:], batches[1:])
		count--
	}
	batches[count] = producerBatch{lastSequence: b.LastSequence(), offsetDelta: b.LastOffsetDelta(), lastOffset: b.LastOffset(), timestamp: b.MaxTimestamp()}
	return count + 1
}

// append updates the state after a data batch.
func (p *producer) append(b record.Batch) {
	p.setEpoch(b.ProducerEpoch())
	p.count = int8(remember(&p.batches, int(p.count), b))
	p.timestamp = b.MaxTimestamp()
	if b.IsTransactional() && p.txnStart < 0 {
		p.txnStart = b.BaseOffset()
	}
}

// appendMarker updates the state after a marker. It returns the transaction that the marker ends.
func (p *producer) appendMarker(b record.Batch, m endMarker) (completedTxn, bool) {
	done := completedTxn{producerID: p.id, firstOffset: p.txnStart, lastOffset: b.LastOffset(), aborted: !m.commit}
	p.setEpoch(b.ProducerEpoch())
	p.coordinatorEpoch = m.coordinatorEpoch
	p.timestamp = b.MaxTimestamp()
	p.txnStart = -1
	p.ended++
	return done, done.firstOffset >= 0
}

// producers is the state of all idempotent and transactional producers of a partition. It depends
// only on the batches in the log, including the deleted ones. The log calls it while it holds mu.
type producers struct {
	byID map[int64]*producer
	// open maps the first offsets of open transactions to their producers.
	open map[int64]int64
	// undecided lists finished transactions that may still hold back the last stable offset, because their markers may
	// not be replicated yet. It is ordered by marker offset.
	undecided []completedTxn
	// partial means that earlier segments have been removed, and no snapshot told what they contained.
	partial bool
}

func (s *producers) ensure(id int64) *producer {
	if p, ok := s.byID[id]; ok {
		return p
	}
	p := newProducer(id)
	if s.byID == nil {
		s.byID = make(map[int64]*producer)
	}
	s.byID[id] = &p
	return &p
}

// set stores the state of a producer, and its open transaction if there is one.
func (s *producers) set(p producer) {
	*s.ensure(p.id) = p
	if p.txnStart >= 0 {
		s.begin(p.id, p.txnStart)
	}
}

func (s *producers) begin(id, offset int64) {
	if s.open == nil {
		s.open = make(map[int64]int64)
	}
	s.open[offset] = id
}

// replay updates the state after a batch that is in the log. It does not check the batch.
func (s *producers) replay(b record.Batch) (done completedTxn, ended bool, err error) {
	if b.ProducerID() < 0 {
		return done, false, nil
	}
	if !b.IsControl() {
		p := s.ensure(b.ProducerID())
		before := p.txnStart
		p.append(b)
		if p.txnStart != before {
			s.begin(p.id, p.txnStart)
		}
		return done, false, nil
	}
	marker, ok, err := parseMarker(b)
	if err != nil || !ok {
		if err == nil && b.Count() == 0 {
			// Compaction removed the marker, and kept the batch for its epoch.
			p := s.ensure(b.ProducerID())
			p.setEpoch(b.ProducerEpoch())
			p.timestamp = b.MaxTimestamp()
		}
		return done, false, err
	}
	done, ended = s.ensure(b.ProducerID()).appendMarker(b, marker)
	if ended {
		delete(s.open, done.firstOffset)
		s.undecided = append(s.undecided, done)
	}
	return done, ended, nil
}

// firstOpen returns the first offset of the oldest open transaction, or false if there is none. The except argument
// is a producer ID to ignore, or -1.
func (s *producers) firstOpen(except int64) (first int64, ok bool) {
	first = math.MaxInt64
	for offset, id := range s.open {
		if id != except && offset < first {
			first, ok = offset, true
		}
	}
	return first, ok
}

// firstUnstable returns the first offset of the oldest transaction that is open or has its marker
// at or above the high watermark.
func (s *producers) firstUnstable(highWatermark int64) (int64, bool) {
	s.undecided = slices.DeleteFunc(s.undecided, func(t completedTxn) bool { return t.lastOffset < highWatermark })
	first, ok := s.firstOpen(-1)
	for _, t := range s.undecided {
		if t.firstOffset < first {
			first, ok = t.firstOffset, true
		}
	}
	return first, ok
}

// stableAfter returns the last stable offset after a transaction ended, for the transaction index.
func (s *producers) stableAfter(t completedTxn) int64 {
	if first, ok := s.firstOpen(t.producerID); ok {
		return first
	}
	return t.lastOffset + 1
}

// replayProducer applies a stored batch to its producer's state, and resets the producer's idle time. It does so even
// during crash recovery, because the original write time isn't recorded and a producer must never expire too early.
func (l *Log) replayProducer(b record.Batch) (done completedTxn, ended bool, err error) {
	done, ended, err = l.producers.replay(b)
	if p, ok := l.producers.byID[b.ProducerID()]; ok {
		p.seen = l.env.Now().UnixMilli()
		p.seenAt = b.LastOffset()
	}
	return done, ended, err
}

// expire removes producers that have been idle for the given time.
func (s *producers) expire(now time.Time, idle time.Duration) {
	limit := now.Add(-idle).UnixMilli()
	maps.DeleteFunc(s.byID, func(_ int64, p *producer) bool { return p.txnStart < 0 && max(p.timestamp, p.seen) <= limit })
}

func (s *producers) clear() { *s = producers{} }

func (s *producers) sorted() []*producer {
	return slices.SortedFunc(maps.Values(s.byID), func(a, b *producer) int { return cmp.Compare(a.id, b.id) })
}
