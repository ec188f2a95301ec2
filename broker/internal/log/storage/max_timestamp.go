package storage

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/record"
)

// timed is a record that a search by time has found, or noRecord.
type timed struct {
	offset, timestamp int64
	epoch             int32
}

var noRecord = timed{-1, -1, -1}

// MaxTimestamp returns the offset, timestamp and leader epoch of the first record with the largest
// timestamp, in ms, among those from the start of the log to before limit (KIP-734). All are -1 if
// there is none. As in Kafka, the record can be the marker of a transaction. limit must not be inside
// a batch.
//
// Each segment knows its largest timestamp, but that is only an upper bound here: the record that has it
// may be deleted, or not be committed yet.
func (l *Log) MaxTimestamp(limit int64) (offset, timestamp int64, epoch int32, err error) {
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	from := l.start.Load()
	best := noRecord
	// Timestamps usually increase. If the last segment comes first, the others need not be read.
	for _, s := range slices.Backward(l.segments[l.segmentOf(from):]) {
		bound, err := l.largestTimestamp(s)
		if err != nil {
			return -1, -1, -1, err
		}
		if max(from, s.base) >= limit || bound < max(best.timestamp, 0) {
			continue
		}
		found, err := l.newestOfSegment(s, max(from, s.base), limit, bound)
		if err != nil {
			return -1, -1, -1, err
		}
		if found.timestamp >= best.timestamp {
			best = found
		}
	}
	return best.offset, best.timestamp, best.epoch, nil
}

// newestOfSegment is MaxTimestamp within a segment, for the offsets from from to before limit. None of
// them has a timestamp above bound.
func (l *Log) newestOfSegment(s *segment, from, limit, bound int64) (timed, error) {
	if err := l.ensureIndexes(s); err != nil {
		return noRecord, err
	}
	// The last batch in the time index is newer than all before it, so the search can begin there.
	indexed, err := l.indexedByTime(s, func(_, offset int64) bool { return offset >= limit })
	if err != nil {
		return noRecord, err
	}
	if indexed != nil && indexed.Count() > 0 { // compaction leaves batches without records
		from = max(from, indexed.BaseOffset())
	}
	// The header tells the largest timestamp of a batch, so only the best batch has to be read. The
	// exception is the first one, if some of its records are deleted.
	best := noRecord
	position := int64(0)
	size := 0
	err = l.eachHeader(s, from, func(h record.Batch, at int64) (more bool, err error) {
		switch {
		case h.BaseOffset() >= limit:
			return false, nil
		case h.BaseOffset() < from:
			best, err = l.newestOfBatch(s, at, h.Size(), from)
		case h.MaxTimestamp() > best.timestamp && h.Count() > 0:
			best.timestamp = h.MaxTimestamp()
			position = at
			size = h.Size()
		}
		return best.timestamp < bound, err
	})
	if err != nil || size == 0 {
		return best, err
	}
	return l.newestOfBatch(s, position, size, from)
}

// newestOfBatch is MaxTimestamp within the batch at a position, from an offset on.
func (l *Log) newestOfBatch(s *segment, position int64, size int, from int64) (timed, error) {
	batch, err := l.batchAt(s, position, from, size)
	if err != nil {
		return noRecord, err
	}
	best := noRecord
	err = batch.Iterate(func(r *record.Record) error {
		if r.Offset >= from && r.Timestamp > best.timestamp {
			best = timed{r.Offset, r.Timestamp, batch.LeaderEpoch()}
		}
		return nil
	})
	if err != nil {
		return noRecord, l.searchFailed(s, position, batch, err)
	}
	return best, nil
}
