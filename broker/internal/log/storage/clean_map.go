package storage

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// readBatches validates each batch in a segment whose base offset is below end, and passes it to visit. It stops if
// visit returns false. The batch is valid only during the call. A DamageError doesn't fence the log here, because the
// cause may just be a concurrent truncation.
func (c *Cleaner) readBatches(l *Log, s *segment, end int64, visit func(record.Batch) (bool, error)) error {
	f, err := l.acquireCurrent(s)
	if err != nil {
		return err
	}
	defer s.file.release()
	size := s.size.Load()
	buffer := c.read[:cap(c.read)]
	if len(buffer) == 0 {
		buffer = make([]byte, cleanBufferBytes)
	}
	defer func() { c.read = buffer }()
	damaged := func(position int64, err error) error {
		return &DamageError{File: s.file.name(), Position: position, Offset: s.base, Err: err}
	}
	for position := int64(0); position < size; {
		n := int(min(size-position, int64(len(buffer))))
		if err := c.pace(l, n); err != nil {
			return err
		}
		if err := vfs.ReadFull(f, buffer[:n], position); errors.Is(err, io.ErrUnexpectedEOF) {
			return damaged(position, err)
		} else if err != nil {
			return fmt.Errorf("read %s at byte %d: %w", s.file.name(), position, err)
		}
		rest := buffer[:n]
		for len(rest) >= record.HeaderSize {
			if need := record.SizeOf(rest); need > int64(len(rest)) {
				if need > size-position {
					return damaged(position, fmt.Errorf("%w: batch of %d bytes, %d left", record.ErrTruncated, need, size-position))
				}
				if need > int64(len(buffer)) {
					buffer = make([]byte, need)
				}
				break
			}
			var b record.Batch
			if b, rest, err = record.Parse(rest); err == nil {
				err = b.Validate()
			}
			if err != nil {
				return damaged(position, err)
			}
			if b.BaseOffset() >= end {
				return nil
			}
			if more, err := visit(b); err != nil || !more {
				return err
			}
			position += int64(len(b))
		}
		if len(rest) > 0 && int64(len(rest)) == size-position && len(rest) < record.HeaderSize {
			return damaged(position, io.ErrUnexpectedEOF)
		}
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
		err := c.readBatches(l, s, bound, func(b record.Batch) (bool, error) {
			if b.NextOffset() <= from {
				return true, nil
			}
			if b.NextOffset() > bound {
				full = true
				return false, nil
			}
			if !b.IsControl() && !v.isAborted(b) && !m.putBatch(b, from) {
				full = true
				return false, nil
			}
			end = b.NextOffset()
			return true, nil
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
