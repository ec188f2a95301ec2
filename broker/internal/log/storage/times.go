package storage

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// loadTimes reads the largest timestamp of a full segment from the last entry of its time index. It
// compares the entry with its batch, because retention deletes segments by this timestamp.
func (l *Log) loadTimes(s *segment) error {
	if s.hasTimes.Load() {
		return nil
	}
	h, err := l.indexedByTime(s, func(indexEntry) bool { return false })
	if err != nil {
		return err
	}
	if h != nil {
		s.setNewest(indexEntry{h.LastOffset(), h.MaxTimestamp()})
	}
	s.hasTimes.Store(true)
	return nil
}

// headerOf returns a copy of the first batch header whose last offset is at or after offset.
func (l *Log) headerOf(s *segment, offset int64) (found record.Batch, err error) {
	err = l.eachHeader(s, offset, func(h record.Batch, _ int64) (more bool, err error) {
		found = slices.Clone(h)
		return false, nil
	})
	if err == nil && found == nil {
		return nil, l.damaged(s, s.size.Load(), offset, fmt.Errorf("%w: 0 bytes left", errBadHeader))
	}
	return found, err
}

// eachHeader calls visit with each batch's header and position, starting with the batch that contains offset, until
// visit returns false. The header is valid only during the call.
func (l *Log) eachHeader(s *segment, offset int64, visit func(h record.Batch, position int64) (bool, error)) error {
	f, err := s.file.acquire()
	if err != nil {
		return err
	}
	defer s.file.release()
	w := windowOn(f)
	defer windows.Put(w)
	size := s.size.Load()
	position, err := l.lookup(s, w, offset, size)
	for more := true; more && err == nil && position < size; {
		var h record.Batch
		if h, err = w.header(position, size); err != nil {
			return l.unreadable(s, position, offset, err)
		}
		if h.LastOffset() >= offset {
			more, err = visit(h, position)
		}
		position += int64(h.Size())
	}
	return err
}

// batchAt reads the batch at position. offset is used only in errors.
func (l *Log) batchAt(s *segment, position, offset int64, size int) (record.Batch, error) {
	f, err := s.file.acquire()
	if err != nil {
		return nil, err
	}
	defer s.file.release()
	batch := make(record.Batch, size)
	if err := vfs.ReadFull(f, batch, position); err != nil {
		return nil, l.unreadable(s, position, offset, err)
	}
	return batch, nil
}

// OffsetForTimestamp finds the first record at or after the given time, in Unix milliseconds. It returns the record's
// offset, timestamp and leader epoch, which are all -1 if there is none. It returns [ErrUnreadableBatch] if the
// record may be in a batch that can't be decoded.
func (l *Log) OffsetForTimestamp(at int64) (offset, timestamp int64, epoch int32, err error) {
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	from := l.start.Load()
	for _, s := range l.segments[l.segmentOf(from):] {
		newest, err := l.largestTimestamp(s)
		if err != nil {
			return -1, -1, -1, err
		}
		if newest < at {
			continue
		}
		if found, err := l.findTime(s, max(from, s.base), at); err != nil || found != noRecord {
			return found.offset, found.timestamp, found.epoch, err
		}
	}
	return -1, -1, -1, nil
}

// findTime searches one segment for the first record at or after both the given offset and the given time.
func (l *Log) findTime(s *segment, from, at int64) (timed, error) {
	start, err := l.startOfTime(s, from, at)
	if err != nil {
		return noRecord, err
	}
	found := noRecord
	err = l.eachHeader(s, start, func(h record.Batch, position int64) (bool, error) {
		if h.MaxTimestamp() < at || h.IsControl() {
			return true, nil
		}
		batch, err := l.batchAt(s, position, h.BaseOffset(), h.Size())
		if err != nil {
			return false, err
		}
		if found, err = firstAt(batch, from, at); err != nil {
			return false, l.searchFailed(s, position, batch, err)
		}
		return found == noRecord, nil
	})
	return found, err
}

// startOfTime returns the offset at which to start a search by time. All records that it skips are older than the
// target.
func (l *Log) startOfTime(s *segment, from, at int64) (int64, error) {
	h, err := l.indexedByTime(s, func(e indexEntry) bool { return e.value >= at })
	if h == nil {
		return from, err
	}
	return max(from, h.NextOffset()), nil
}

// indexedByTime finds the last time index entry that doesn't satisfy the predicate, and returns its batch's header.
// That batch has a larger timestamp than any earlier batch in the segment. The result is nil if there is no such
// entry, or if the entry doesn't match its batch.
func (l *Log) indexedByTime(s *segment, after func(indexEntry) bool) (record.Batch, error) {
	if err := l.ensureIndexes(s); err != nil {
		return nil, err
	}
	for range 2 {
		e, err := s.times.search(after)
		if err != nil || e == noEntry {
			return nil, err
		}
		h, err := l.headerOf(s, e.offset)
		if err != nil {
			return nil, err
		}
		if h.MaxTimestamp() == e.value && h.LastOffset() == e.offset {
			return h, nil
		}
		if s == l.active() {
			break // a reader may not rebuild the active segment's index
		}
		if err := l.rebuildIndexes(s, "a time index entry does not match its batch"); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// firstAt returns the batch's first record at or after both the given offset and the given time, or noRecord if there
// is none.
func firstAt(batch record.Batch, from, at int64) (timed, error) {
	it := record.NewIterator(batch, record.MaxRecordsBytes)
	defer it.Close()
	for it.Next() {
		if r := it.Record(); r.Offset >= from && r.Timestamp >= at {
			return timed{r.Offset, r.Timestamp, batch.LeaderEpoch()}, nil
		}
	}
	return noRecord, it.Err()
}

// searchFailed returns the error for a search by time that ran into an undecodable batch. Clients see only an error
// code, so it also logs the reason. Repeated failures on the same batch are logged once.
func (l *Log) searchFailed(s *segment, position int64, batch record.Batch, err error) error {
	if damage := batch.ValidateChecksum(); damage != nil {
		return fmt.Errorf("storage: %s at byte %d: %w", s.file.name(), position, damage)
	}
	if next := batch.NextOffset(); l.searchFailedBefore.Swap(next) != next {
		l.logger().Warn().Err(err).Int64("first", batch.BaseOffset()).Int64("last", batch.LastOffset()).
			Msg("a search by time failed because it cannot read a batch: search for a later time, or use an offset")
	}
	return fmt.Errorf("%w: offsets %d to %d: %w", ErrUnreadableBatch, batch.BaseOffset(), batch.LastOffset(), err)
}
