package storage

import (
	"fmt"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// loadTimes reads the largest timestamp of a full segment from the last entry of its time index. It
// compares the entry with its batch, because retention deletes segments by this timestamp.
func (l *Log) loadTimes(s *segment) error {
	for range 2 {
		if s.hasTimes.Load() {
			return nil
		}
		last := s.times.lastEntry(nil)
		if len(last) == 0 {
			s.hasTimes.Store(true)
			return nil
		}
		timestamp, relative := timeEntry(last)
		h, err := l.headerOf(s, s.base+int64(relative))
		if err != nil {
			return err
		}
		if h.MaxTimestamp() == timestamp && h.LastOffset() == s.base+int64(relative) {
			s.maxTime.Store(timestamp)
			s.maxOffset.Store(h.LastOffset())
			s.hasTimes.Store(true)
			return nil
		}
		if err := l.rebuildIndexes(s, "the last time is not that of its batch"); err != nil {
			return err
		}
	}
	return nil
}

// headerOf returns a copy of the header of the batch that contains offset, or of the next one.
func (l *Log) headerOf(s *segment, offset int64) (record.Batch, error) {
	f, err := s.file.acquire()
	if err != nil {
		return nil, err
	}
	defer s.file.release()
	w := windows.Get().(*window)
	defer windows.Put(w)
	w.reset(f)
	size := s.size.Load()
	position, err := l.lookup(s, w, offset, size)
	if err != nil {
		return nil, err
	}
	for {
		h, err := w.header(position, size)
		if err != nil {
			return nil, l.unreadable(s, position, offset, err)
		}
		if h.LastOffset() >= offset {
			return append(record.Batch(nil), h...), nil
		}
		position += int64(h.Size())
	}
}

// OffsetForTimestamp returns the offset, timestamp and leader epoch of the first record with a
// timestamp, in ms, at or after the given one. All are -1 if there is none.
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
		offset, timestamp, epoch, err = l.findTime(s, max(from, s.base), at)
		if err != nil || offset >= 0 {
			return offset, timestamp, epoch, err
		}
	}
	return -1, -1, -1, nil
}

// findTime is OffsetForTimestamp within a segment, from an offset on.
func (l *Log) findTime(s *segment, from, at int64) (offset, timestamp int64, epoch int32, err error) {
	none := func(err error) (int64, int64, int32, error) { return -1, -1, -1, err }
	if err := l.ensureIndexes(s); err != nil {
		return none(err)
	}
	start, err := l.startOfTime(s, from, at)
	if err != nil {
		return none(err)
	}
	f, err := s.file.acquire()
	if err != nil {
		return none(err)
	}
	defer s.file.release()
	w := windows.Get().(*window)
	defer windows.Put(w)
	w.reset(f)
	size := s.size.Load()
	position, err := l.lookup(s, w, start, size)
	if err != nil {
		return none(err)
	}
	for position < size {
		h, err := w.header(position, size)
		if err != nil {
			return none(l.unreadable(s, position, start, err))
		}
		batchSize := int64(h.Size())
		if h.LastOffset() >= start && h.MaxTimestamp() >= at && !h.IsControl() {
			batch := make(record.Batch, batchSize)
			if err := vfs.ReadFull(f, batch, position); err != nil {
				return none(l.unreadable(s, position, start, err))
			}
			offset, timestamp, err = firstAt(batch, from, at)
			if err != nil {
				return none(fmt.Errorf("storage: %s at byte %d: %w", s.file.name(), position, err))
			}
			if offset >= 0 {
				return offset, timestamp, batch.LeaderEpoch(), nil
			}
		}
		position += batchSize
	}
	return none(nil)
}

// startOfTime returns an offset from which to search: all earlier records of the segment have
// smaller timestamps than at. It uses the time index if the entry agrees with its batch.
func (l *Log) startOfTime(s *segment, from, at int64) (int64, error) {
	for range 2 {
		scratch := scratches.Get().(*[]byte)
		entry, ok, err := s.times.search(*scratch, func(e []byte) bool {
			t, _ := timeEntry(e)
			return t >= at
		})
		timestamp, relative := int64(0), int32(0)
		if ok {
			timestamp, relative = timeEntry(entry)
		}
		scratches.Put(scratch)
		if err != nil || !ok {
			return from, err
		}
		h, err := l.headerOf(s, s.base+int64(relative))
		if err != nil {
			return from, err
		}
		if h.MaxTimestamp() == timestamp && h.LastOffset() == s.base+int64(relative) {
			return max(from, h.NextOffset()), nil
		}
		if s == l.active() {
			return from, nil // only the appender changes this index
		}
		if err := l.rebuildIndexes(s, "a time is not that of its batch"); err != nil {
			return from, err
		}
	}
	return from, nil
}

// firstAt returns the first record of a batch, from an offset on, with a timestamp of at least at.
// It returns -1 if there is none. If a producer wrote unreadable records, it returns the start of the
// batch and its largest timestamp, so that the consumer decides whether to skip them.
func firstAt(batch record.Batch, from, at int64) (offset, timestamp int64, err error) {
	it := record.NewIterator(batch, record.DefaultLimit)
	defer it.Close()
	for it.Next() {
		if r := it.Record(); r.Offset >= from && r.Timestamp >= at {
			return r.Offset, r.Timestamp, nil
		}
	}
	if it.Err() == nil {
		return -1, -1, nil
	}
	return max(from, batch.BaseOffset()), batch.MaxTimestamp(), batch.ValidateChecksum()
}

// MaxTimestamp returns the offset, timestamp and leader epoch of the first record with the largest
// timestamp, in ms (KIP-734). All are -1 if there is none or if it cannot be read.
func (l *Log) MaxTimestamp() (offset, timestamp int64, epoch int32) {
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	newest := int64(-1)
	from := l.start.Load()
	for _, s := range l.segments[l.segmentOf(from):] {
		if t, err := l.largestTimestamp(s); err == nil {
			newest = max(newest, t)
		}
	}
	if newest < 0 {
		return -1, -1, -1
	}
	for _, s := range l.segments[l.segmentOf(from):] {
		if s.maxTime.Load() < newest {
			continue
		}
		if offset, timestamp, epoch, err := l.findTime(s, max(from, s.base), newest); err == nil && offset >= 0 {
			return offset, timestamp, epoch
		}
	}
	return -1, -1, -1
}
