package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// readBatches validates each batch in a segment and passes it to visit, which can return errDone to stop. The batch is
// valid only during the call. A DamageError doesn't fence the log here, because the cause may just be a concurrent
// truncation.
func (c *Cleaner) readBatches(l *Log, s *segment, visit func(b record.Batch, position int64) error) error {
	f, err := l.acquireCurrent(s)
	if err != nil {
		return err
	}
	defer s.file.release()
	position, bad, err := scan(pacedFile{f, c, l}, 0, s.size.Load(), forRecords, visit)
	if bad != nil || errors.Is(err, io.ErrUnexpectedEOF) {
		return &DamageError{File: s.file.name(), Position: position, Offset: s.base, Err: cmp.Or(bad, err)}
	}
	if err != nil {
		return fmt.Errorf("%s at byte %d: %w", s.file.name(), position, err)
	}
	return nil
}

// acquireCurrent opens a segment's file. It returns errObsolete if the segment is no longer part of the log, since
// another segment may have taken over its file name.
func (l *Log) acquireCurrent(s *segment) (vfs.File, error) {
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	if l.segments[l.segmentOf(s.base)] != s {
		return nil, errObsolete
	}
	return s.file.acquire()
}

// isAborted reports whether a batch belongs to an aborted transaction.
func (v *cleanedSegments) isAborted(b record.Batch) bool {
	if !b.IsTransactional() || b.IsControl() {
		return false
	}
	offset := b.BaseOffset()
	return slices.ContainsFunc(v.aborted[b.ProducerID()], func(t abortedTxn) bool {
		return t.firstOffset <= offset && offset < t.lastOffset
	})
}

// buildMap stores the last offset of each key within [from, bound) until the map is full. It
// returns the offset below which the map is complete.
func (c *Cleaner) buildMap(l *Log, v *cleanedSegments, from, bound int64) (m *offsetMap, end int64, err error) {
	m = newOffsetMap(bound-from, c.cfg.DedupeBytes, loadFactor)
	end = from
	full := false
	for i, s := range v.segments {
		if full || s.base >= bound {
			break
		}
		if i+1 < len(v.segments) && v.segments[i+1].base <= from {
			continue
		}
		err := c.readBatches(l, s, func(b record.Batch, _ int64) error {
			if b.BaseOffset() >= bound {
				return errDone
			}
			if b.NextOffset() <= from {
				return nil
			}
			hasKeys := !b.IsControl() && !v.isAborted(b)
			if b.NextOffset() > bound || (hasKeys && !m.putBatch(b, from)) {
				full = true
				return errDone
			}
			end = b.NextOffset()
			return nil
		})
		if err != nil {
			return nil, 0, err
		}
	}
	if !full {
		end = bound // there are no more records before bound
	}
	return m, end, nil
}

// putBatch adds the keys of a batch's records to the map, starting at offset from, and reports whether they fit. It
// skips a batch that can't be fully decoded: consumers never see its records, so they must not supersede any others.
func (m *offsetMap) putBatch(b record.Batch, from int64) bool {
	it := record.NewIterator(b, record.MaxRecordsBytes)
	defer it.Close()
	if it.Check() != nil {
		return true
	}
	if n := int(b.Count()); !m.fits(n) {
		if m.count > 0 {
			return false
		}
		m.grow(n)
	}
	for it.Next() {
		if r := it.Record(); r.Key != nil && r.Offset >= from {
			m.put(r.Key, r.Offset)
		}
	}
	return true
}
