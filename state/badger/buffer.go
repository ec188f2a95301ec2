package badger

import (
	"bytes"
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
	minGarbage = 32 << 10
)

// maxBuffer returns the size up to which a store may have a buffer.
func maxBuffer(spec state.Spec) int64 {
	if spec.NoChangelog { // nothing would restore the buffer after a crash
		return 0
	}
	return rowtable.MaxBytes
}

// count reports the size of the buffer to the backend.
func (e *engine) count() {
	size := int64(e.buffer.Bytes())
	e.backend.buffered.Add(size - e.buffered.Swap(size))
}

// resetBuffer replaces the buffer with an empty one.
func (e *engine) resetBuffer() {
	e.view.Lock()
	defer e.view.Unlock()
	if e.buffer = new(rowtable.Table); e.spec.Kind != state.KeyValue { // the other kinds are read by scans
		e.buffer.Order()
	}
	e.count()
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
			if e.snapshot.mayHave(key) {
				e.buffer.Delete(key)
			} else {
				e.buffer.Forget(key)
			}
		case state.OpDeleteBefore:
			if err := e.deleteBefore(key); err != nil {
				return err
			}
			e.buffer.ForgetBefore(key)
		}
	}
	return nil
}

// shrink frees a part of the buffer. A restore from the beginning continues as a bulk instead.
func (e *engine) shrink() error {
	defer e.count()
	if e.loading {
		return e.beginBulk()
	}
	return e.retire(retireStep, e.buffer.Garbage() > minGarbage+e.buffer.Bytes()/4)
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
	if err := e.needDatabase(); err != nil {
		return err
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

// saveBuffer writes the segments that the last checkpoint does not have. It returns what the next one must describe.
func (e *engine) saveBuffer() (savedBuffer, error) {
	if err := e.roomFor(e.saved.unsaved(e.buffer) / 2); err != nil { // they are written once and not twice
		return e.saved, err
	}
	saved, err := e.saved.extend(e.dir, e.buffer)
	if err != nil && isResourceError(err) {
		return saved, fmt.Errorf("badger: %w: save the write buffer: %w", state.ErrNoSpace, err)
	}
	if err != nil {
		return saved, e.fail("save the write buffer", err)
	}
	return saved, nil
}
