package badger

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/internal/rowtable"
)

// This file manages the write buffer of an engine, which the package comment describes. All methods need
// engine.writing.

const (
	// retireStep is the number of segments that are spilled or compacted at a time, 1 MiB.
	retireStep = 32
	// minGarbage is the garbage that is never worth a compaction.
	minGarbage = 256 << 10
	// expiringBuffer limits the buffer of windows and sessions, because each expiry reads all of it.
	expiringBuffer = 8 << 20
)

// segmentRange is the numbers of segments from first up to, but not including, next.
type segmentRange struct{ first, next uint64 }

// segmentPrefix begins the keys under which segments are saved. The number of the segment follows.
const segmentPrefix = "\x00s"

func segmentKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(segmentPrefix), number)
}

// maxBuffer returns the size up to which a buffer is useful for a store.
func maxBuffer(spec state.Spec) int64 {
	switch {
	case spec.NoChangelog: // nothing would restore the buffer after a crash
		return 0
	case spec.Kind == state.Versioned: // each lookup is a scan
		return 0
	case spec.Kind.Expires():
		return expiringBuffer
	}
	return rowtable.MaxBytes
}

// overLimit reports whether the buffer must shrink. A store may use memory that the others do not need. But above an
// equal share it leaves an eighth of the budget free, so that it shrinks when the others grow.
func (e *engine) overLimit() bool {
	b, size := e.backend, int64(e.buffer.Bytes())
	budget, others := b.config.BufferBytes, b.buffered.Add(size-e.buffered)-size
	e.buffered = size
	share := budget / max(1, b.stores.Load())
	return size > min(e.maxBuffer, max(0, min(share, budget-others), budget/8*7-others))
}

// resetBuffer replaces the buffer with an empty one.
func (e *engine) resetBuffer() {
	e.view.Lock()
	defer e.view.Unlock()
	e.backend.buffered.Add(-e.buffered)
	e.buffer, e.buffered = new(rowtable.Table), 0
}

// write writes a batch to the buffer.
func (e *engine) write(b *state.Batch) error {
	e.view.Lock()
	defer e.view.Unlock()
	for i := range b.Len() {
		if i%rowtable.PrefetchKeys == 0 {
			var keys [rowtable.PrefetchKeys][]byte
			for j := range min(len(keys), b.Len()-i) {
				_, keys[j], _ = b.Entry(i + j)
			}
			e.buffer.Prefetch(keys[:])
		}
		switch op, key, value := b.Entry(i); op {
		case state.OpPut:
			e.buffer.Put(key, value)
		case state.OpDelete:
			e.buffer.Delete(key)
		case state.OpDeleteBefore:
			e.buffer.DeleteBefore(key)
			if err := e.deleteBefore(key); err != nil {
				return err
			}
		}
	}
	return nil
}

// trim brings the buffer within its limit.
func (e *engine) trim() (err error) {
	for err == nil && e.overLimit() {
		err = e.retire(retireStep, e.buffer.Garbage() > minGarbage+e.buffer.Bytes()/4)
	}
	return err
}

// compact shrinks a buffer that is half garbage. It works in proportion to the bytes that were just written, so that no
// commit has to wait long.
func (e *engine) compact(written int) (err error) {
	for work := 4 * written; err == nil && work > 0 && e.buffer.Garbage() > minGarbage+e.buffer.Bytes()/2; {
		err = e.retire(retireStep, true)
		work -= retireStep * rowtable.SegmentBytes
	}
	return err
}

// retire frees the oldest n segments and spills their rows to the database. If compact is set, it spills only deletions,
// and the other rows stay in the buffer.
func (e *engine) retire(n int, compact bool) error {
	var rows []rowtable.Row
	for r := range e.buffer.Oldest(n) {
		if r.Deleted && e.snapshot.mayHave(r.Key()) || !r.Deleted && !compact {
			rows = append(rows, r)
		}
	}
	if err := e.spill(rows); err != nil {
		return err
	}
	e.view.Lock()
	defer e.view.Unlock()
	e.buffer.Drop(n, compact)
	return nil
}

// spill writes rows to the database, each under its own key.
func (e *engine) spill(rows []rowtable.Row) error {
	if len(rows) == 0 {
		return nil
	}
	slices.SortFunc(rows, func(a, b rowtable.Row) int { return bytes.Compare(a.Key(), b.Key()) })
	size := 0
	for _, r := range rows {
		size += len(r.Key()) + len(r.Value()) + rowOverhead
	}
	err := e.update("write rows", size, func(batch *badger.WriteBatch) (err error) {
		memory := make([]byte, 0, size) // Badger uses it until the batch is flushed
		for _, r := range rows {
			key := append(append(memory, dataPrefix), r.Key()...)
			value := sealValue(key[len(key):], r.Key(), r.Value())
			memory = value[len(value):]
			if r.Deleted {
				err = batch.Delete(slices.Clip(key))
			} else {
				err = batch.Set(slices.Clip(key), slices.Clip(value))
			}
			if err != nil {
				return fmt.Errorf("key %.100x: %w", r.Key(), err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	floor := e.snapshot.floor
	if lowest := rows[0].Key(); !e.snapshot.mayHave(lowest) {
		floor = append([]byte{}, lowest...)
	}
	e.publish(floor)
	return nil
}

// saveBuffer writes the segments to the database that the last checkpoint does not have. It returns the segments that
// the next one must name.
func (e *engine) saveBuffer() (segmentRange, error) {
	e.buffer.Seal()
	first, next := e.buffer.Segments()
	for from := max(first, e.saved.next); from < next; from += retireStep {
		to, size := min(from+retireStep, next), 0
		for n := from; n < to; n++ {
			size += len(e.buffer.Segment(n))
		}
		err := e.update("save the write buffer", size, func(batch *badger.WriteBatch) (err error) {
			for n := from; n < to && err == nil; n++ {
				key := segmentKey(n)
				err = batch.Set(key, sealValue(nil, key, e.buffer.Segment(n)))
			}
			return err
		})
		if err != nil {
			return segmentRange{}, err
		}
	}
	return segmentRange{first, next}, nil
}

// loadBuffer reads the segments of a checkpoint.
func (e *engine) loadBuffer(segments segmentRange) error {
	e.buffer.StartAt(segments.first)
	for n := segments.first; n < segments.next; n++ {
		key := segmentKey(n)
		item, err := e.snapshot.txn.Get(key)
		if err == nil {
			err = item.Value(func(stored []byte) error {
				segment, err := openValue(key, stored)
				if err != nil {
					return err
				}
				return e.buffer.Restore(segment)
			})
		}
		if err != nil {
			return fmt.Errorf("segment %d of the write buffer: %w", n, err)
		}
	}
	e.overLimit() // counts the memory
	return nil
}

// deleteRetired deletes the saved segments that the current checkpoint no longer needs. Doing so before that checkpoint
// is on disk would invalidate the previous one.
func (e *engine) deleteRetired() error {
	if e.retired == e.saved.first {
		return nil
	}
	if err := e.deleteRange(segmentKey(e.retired), segmentKey(e.saved.first)); err != nil {
		return err
	}
	e.retired = e.saved.first
	return nil
}
