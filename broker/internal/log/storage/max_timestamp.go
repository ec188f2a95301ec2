package storage

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/record"
)

// timed is the result of a search by timestamp. It equals noRecord if nothing was found.
type timed struct {
	offset, timestamp int64
	epoch             int32
}

var noRecord = timed{-1, -1, -1}

// MaxTimestamp finds the record with the largest timestamp below offset limit (KIP-734), preferring the earliest if
// there is a tie. It returns the record's offset, timestamp in milliseconds, and leader epoch, which are all -1 if
// there is none. As in Kafka, the record may be a transaction marker. limit must be on a batch boundary.
//
// Each segment knows its largest timestamp, but that is only an upper bound, because the record may be deleted or not
// yet committed.
func (l *Log) MaxTimestamp(limit int64) (offset, timestamp int64, epoch int32, err error) {
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	from := l.start.Load()
	best := noRecord
	// Timestamps usually increase, so searching backward lets us skip most segments.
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

// newestOfSegment returns the segment's record with the largest timestamp in the offset range [from, limit). bound is
// a known upper bound on that timestamp.
func (l *Log) newestOfSegment(s *segment, from, limit, bound int64) (timed, error) {
	// The last batch in the time index is newer than all before it, so the search can begin there.
	indexed, err := l.indexedByTime(s, func(e indexEntry) bool { return e.offset >= limit })
	if err != nil {
		return noRecord, err
	}
	if indexed != nil && indexed.Count() > 0 { // compaction leaves batches without records
		from = max(from, indexed.BaseOffset())
	}
	// Each header holds its batch's largest timestamp, so only the winning batch has to be decoded. The first batch must
	// also be decoded if some of its records are deleted.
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

// newestOfBatch returns the record with the largest timestamp in the batch at position, ignoring offsets below from.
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
