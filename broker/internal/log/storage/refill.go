package storage

import (
	"errors"
	"io/fs"
	"math"

	"github.com/leatlog/leat/internal/kafka/record"
)

// These limit how far back refillProducers searches, in bytes and in total headers read. They allow for many
// producers that each have five 1 MiB batches in flight.
const (
	refillFirstBytes = 64 << 10
	refillBytes      = 1 << 30
	refillHeaders    = 32 << 10
)

// refillProducers recovers each producer's recent batches after the snapshot at the given offset has been loaded. It
// scans batch headers further and further back, up to a limit, until it has found them all.
//
// A snapshot stores only a producer's last batch. If the producer retried an earlier batch after a broker restart, it
// would get an out-of-order error instead of the original offsets, and might write its records twice.
func (l *Log) refillProducers(at int64) error {
	wanted := make(map[int64]*recentBatches)
	for id, p := range l.producers.byID {
		// Skip a producer whose last batch has sequence number 0, because it has no earlier batches to find.
		if p.count == 1 && p.batches[0].firstSequence() != 0 {
			wanted[id] = &recentBatches{producer: p}
		}
	}
	headers := 0
	for span := int64(refillFirstBytes); len(wanted) > 0; span *= 4 {
		n, whole, err := l.readRecent(wanted, at, min(span, refillBytes))
		if err != nil {
			return err
		}
		headers += n
		missing := false
		for _, r := range wanted {
			missing = r.settle() || missing
		}
		if !missing || whole || span >= refillBytes || headers > refillHeaders {
			return nil
		}
	}
	return nil
}

// recentBatches collects a producer's newest batches, in log order.
type recentBatches struct {
	producer *producer
	batches  [rememberedBatches]producerBatch
	count    int
}

func (r *recentBatches) note(h record.Batch) {
	if h.ProducerEpoch() != r.producer.epoch || h.BaseSequence() == record.NoSequence {
		return
	}
	r.count = remember(&r.batches, r.count, h)
}

// settle adds the collected batches to the producer's state, as far as they form an unbroken sequence up to the
// snapshot's batch. It reports whether searching further back could find more.
func (r *recentBatches) settle() (missing bool) {
	p := r.producer
	newest := p.batches[p.count-1]
	from := r.count
	for next := newest; from > 0; from-- {
		b := r.batches[from-1]
		isNewest := b.lastOffset == newest.lastOffset && b.lastSequence == newest.lastSequence
		precedesNext := record.AddSequence(b.lastSequence, 1) == next.firstSequence() && b.lastOffset < next.lastOffset
		breaksChain := (from == r.count && !isNewest) || (from < r.count && !precedesNext)
		if breaksChain {
			break
		}
		next = b
	}
	if from < r.count {
		p.count = int8(copy(p.batches[:], r.batches[from:r.count]))
	}
	gap := from > 0
	r.count = 0
	return !gap && p.count < rememberedBatches && p.batches[0].firstSequence() != 0
}

// readRecent collects data batches from roughly the last span bytes before the given offset. It returns the number of
// headers read, and whether it went back to the start of the log.
func (l *Log) readRecent(wanted map[int64]*recentBatches, at, span int64) (headers int, whole bool, err error) {
	first := l.segmentBefore(at)
	position := int64(0)
	for i := first; ; i-- {
		size, err := l.bytesBefore(l.segments[i], at)
		if err != nil {
			return 0, false, err
		}
		first = i
		if size >= span {
			if position, err = l.entryBefore(l.segments[i], size-span); err != nil {
				return 0, false, err
			}
			break
		}
		span -= size
		if i == 0 {
			break
		}
	}
	whole = first == 0 && position == 0
	for i := first; i < len(l.segments) && l.segments[i].base < at; i++ {
		n, err := l.noteHeaders(wanted, l.segments[i], position, at)
		headers += n
		if err != nil {
			return headers, whole, err
		}
		position = 0
	}
	return headers, whole, nil
}

// segmentBefore returns the index of the segment with the record before offset.
func (l *Log) segmentBefore(offset int64) int { return l.segmentOf(offset - 1) }

// bytesBefore returns the size of the batches in a segment before an offset. It is approximate if
// the segment contains the offset.
func (l *Log) bytesBefore(s *segment, offset int64) (int64, error) {
	if s != l.active() {
		return s.size.Load(), nil
	}
	// While the log is being opened, the active segment's size is unknown. Estimate it from the index, which covers the
	// segment's durable part.
	e, err := s.index.search(func(e indexEntry) bool { return e.offset >= offset })
	return max(e.value, 0), err
}

// entryBefore returns the position of the last index entry at or before position, or 0 if there is
// no valid one.
func (l *Log) entryBefore(s *segment, position int64) (int64, error) {
	f, err := s.file.acquire()
	if err != nil {
		return 0, err
	}
	defer s.file.release()
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	w := windowOn(f)
	defer windows.Put(w)
	at, _ := s.shortcut(w, 0, position, size, math.MaxInt64)
	return at, nil
}

// noteHeaders collects a segment's batches, from a file position up to an offset. It stops silently at an invalid
// header, which recovery or the first read will report.
func (l *Log) noteHeaders(wanted map[int64]*recentBatches, s *segment, position, to int64) (headers int, err error) {
	f, err := s.file.acquire()
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	defer s.file.release()
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	if s != l.active() {
		size = min(size, s.size.Load())
	}
	w := windowOn(f)
	defer windows.Put(w)
	for position < size {
		h, err := w.header(position, size)
		if errors.Is(err, errBadHeader) {
			return headers, nil
		} else if err != nil {
			return headers, err
		}
		if h.BaseOffset() >= to {
			return headers, nil
		}
		headers++
		if r, ok := wanted[h.ProducerID()]; ok && !h.IsControl() {
			r.note(h)
		}
		position += int64(h.Size())
	}
	return headers, nil
}
