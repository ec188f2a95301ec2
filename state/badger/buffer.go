package badger

import (
	"bytes"
	"context"
	"slices"

	"github.com/leatlog/leat/internal/state/rowtable"
	"github.com/leatlog/leat/state"
)

// This file manages an engine's write buffer; see the package comment. All methods require engine.writing to be held.

const (
	// compactStep is the number of segments that are compacted at a time, 1 MiB.
	compactStep = 32
	// smallestSpill is the minimum buffer size that justifies the overhead of a new run.
	smallestSpill = 1 << 20
	// A spill blocks the task. These limits keep the pause to about half a second.
	largestSpill, largestSpillRows = 128 << 20, 1 << 20
	// minGarbage is the amount of garbage, in bytes, below which compaction isn't worthwhile.
	minGarbage = 32 << 10
)

// count reports the size of the buffer to the backend.
func (e *engine) count() {
	size := int64(e.buffer.Bytes())
	e.backend.buffered.Add(size - e.buffered.Swap(size))
}

// resetBuffer replaces the buffer with an empty one.
func (e *engine) resetBuffer() {
	e.view.Lock()
	defer e.view.Unlock()
	e.buffer = new(rowtable.Table)
	if e.spec.Kind != state.KeyValue { // these stores are scanned often, so keep their keys sorted
		e.buffer.Order()
	}
	e.count()
}

// write writes a batch to the buffer.
func (e *engine) write(b *state.Batch) {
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
			if mayHave(e.snapshot.runs, key) {
				e.buffer.Delete(key)
			} else {
				e.buffer.Forget(key)
			}
		case state.OpDeleteBefore:
			e.deleteBefore(key)
		}
	}
}

// deleteBefore deletes the rows whose keys are less than bound. It writes nothing to disk.
func (e *engine) deleteBefore(bound []byte) {
	e.buffer.ForgetBefore(bound)
	if runs := e.snapshot.runs; slices.ContainsFunc(runs, func(r run) bool { return bytes.Compare(r.first, bound) < 0 }) {
		e.publish(withoutKeysBefore(runs, bound))
	}
	if e.merge != nil {
		e.merge.floor = bytes.Clone(maxKey(e.merge.floor, bound))
	}
}

// shrink frees a part of the buffer.
func (e *engine) shrink() error {
	if e.buffer.Garbage() > minGarbage+e.buffer.Bytes()/4 {
		e.compactOldest()
		return nil
	}
	e.overflowed = true
	return e.spill()
}

// compact reclaims space while more than half of the buffer is garbage. To keep commits fast, the work is
// proportional to the number of bytes just written.
func (e *engine) compact(written int) {
	for work := 4 * written; work > 0 && e.buffer.Garbage() > minGarbage+e.buffer.Bytes()/2; {
		e.compactOldest()
		work -= compactStep * rowtable.SegmentBytes
	}
}

// compactOldest frees the garbage in the oldest segments.
func (e *engine) compactOldest() {
	e.view.Lock()
	defer e.view.Unlock()
	e.buffer.Drop(compactStep, true)
	e.count()
}

// spill moves the buffered rows to a new run. If the buffer is very large, it moves only the oldest rows.
func (e *engine) spill() error {
	if err := e.yieldToMerges(); err != nil {
		return err
	}
	first, next := e.buffer.Segments()
	share := min(1, float64(e.backend.spillRows())/float64(max(1, e.buffer.Len())), largestSpill/float64(max(1, e.buffer.Bytes())))
	segments := max(1, int(share*float64(next-first)))
	created, metadata, err := e.writeOldest(segments)
	if err != nil {
		return e.failUnlessFull("spill rows", err)
	}
	e.publish(slices.Concat(e.snapshot.runs, created))
	release(created)
	e.view.Lock()
	defer e.view.Unlock()
	e.buffer.Drop(segments, false)
	for _, r := range metadata {
		e.buffer.Put(r.key, r.value)
	}
	e.count()
	e.startMerge()
	return nil
}

// writeOldest writes the rows in the oldest segments to a new run. Metadata rows are returned instead of being
// written.
//
// Window and session operators store a few metadata rows, such as the watermark, under a negative timestamp. These
// keys sort last and never expire. A run that contained them could never be dropped, and would overlap all later
// runs. So metadata rows stay in the buffer, unless they are so large that the spill would free little memory.
func (e *engine) writeOldest(segments int) (created []run, metadata []row, err error) {
	e.backend.spills <- struct{}{}
	defer func() { <-e.backend.spills }()
	isMetadata := func(r rowtable.Row) bool {
		return e.spec.Kind.Expires() && !r.Deleted && len(r.Key()) > 0 && r.Key()[0] >= 0x80
	}
	var size, metadataSize int64
	for r := range e.buffer.Oldest(segments) {
		n := int64(1 + len(r.Key()) + len(r.Value()))
		size += n
		if isMetadata(r) {
			metadataSize += n
		}
	}
	rows := e.buffer.Sorted(segments)
	source := runSource{number: e.newRunNumber(), older: e.snapshot.runs}
	source.each = func(visit func(row) bool) error {
		for r := range rows {
			next := row{r.Key(), r.Value(), r.Deleted}
			if isMetadata(r) && metadataSize <= size/2 {
				metadata = append(metadata, next)
			} else if !visit(next) {
				break
			}
		}
		return nil
	}
	created, err = e.createRun(context.Background(), source)
	return created, metadata, err
}

// spillInsteadOfSaving spills the whole buffer before a checkpoint, if the buffer has overflowed since the previous
// checkpoint. The rows would probably be spilled soon anyway, so saving them first would write them twice. A very
// large buffer is left to be saved, because spilling it would block the task for too long.
func (e *engine) spillInsteadOfSaving() error {
	overflowed := e.overflowed
	e.overflowed = false
	if !overflowed || e.saved.unsaved(e.buffer) < smallestSpill || e.buffer.Bytes() > 2*largestSpill {
		return nil
	}
	for first, end := e.buffer.Segments(); first < end; first, _ = e.buffer.Segments() {
		if err := e.spill(); err != nil {
			return err
		}
	}
	return nil
}

// saveBuffer writes the segments added since the last checkpoint, and returns the buffer description for the next
// checkpoint.
func (e *engine) saveBuffer() (savedBuffer, error) {
	if err := e.roomFor(e.saved.unsaved(e.buffer) / 2); err != nil { // roomFor doubles the size, but saving writes only once
		return e.saved, err
	}
	saved, err := e.saved.extend(e.dir, e.buffer)
	if err != nil {
		return saved, e.failUnlessFull("save the write buffer", markNoSpace(err))
	}
	return saved, nil
}
