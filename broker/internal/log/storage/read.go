package storage

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"sync"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// Slice is a range of whole batches in a file. The file stays open until Release, even if it is
// deleted. Call Release exactly once.
type Slice struct {
	File     vfs.File // nil if there is nothing to read
	Position int64
	Size     int
	End      int64 // exclusive: all records in it are below this offset
	log      *Log
	segment  *segment
}

func (s Slice) Release() {
	if s.segment != nil {
		s.segment.file.release()
	}
}

// Failed tells the log that reading the slice failed. Call it before Release. Unless it has been truncated in the
// meantime, the log retries the read to diagnose the problem. If the file is too short, the log is damaged. If the
// disk fails again, [Log.Unreadable] returns the error.
func (s Slice) Failed() {
	l := s.log
	if l == nil {
		return
	}
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	end := s.Position + int64(s.Size)
	if !slices.Contains(l.segments, s.segment) || s.segment.size.Load() < end {
		return
	}
	buffer := make([]byte, min(s.Size, checkBytes))
	for at := s.Position; at < end; at += int64(len(buffer)) {
		n := min(end-at, int64(len(buffer)))
		if err := vfs.ReadFull(s.File, buffer[:n], at); err != nil {
			err = l.unreadable(s.segment, at, s.segment.base, err)
			if l.Damaged() == nil {
				l.logger().Error().Err(err).Msg("cannot read part of the log. Check the disk")
				l.unread.Store(&err)
			}
			return
		}
	}
}

// Unreadable returns a read error that persisted when [Slice.Failed] retried the read, or nil. Each error is returned
// only once.
func (l *Log) Unreadable() error {
	if l.unread.Load() == nil {
		return nil
	}
	if err := l.unread.Swap(nil); err != nil {
		return *err
	}
	return nil
}

// checkBytes is the buffer size for rereading a failed slice.
const checkBytes = 64 << 10

// AppendTo appends the bytes of the slice to dst.
func (s Slice) AppendTo(dst []byte) ([]byte, error) {
	start := len(dst)
	dst = slices.Grow(dst, s.Size)[:start+s.Size]
	if s.Size == 0 {
		return dst, nil
	}
	if err := vfs.ReadFull(s.File, dst[start:], s.Position); err != nil {
		return dst[:start], fmt.Errorf("storage: read: %w", err)
	}
	return dst, nil
}

// Read appends up to maxBytes of whole batches to dst, starting with the batch that contains offset. It reads from a
// single segment, and only batches that end at or below limit. If atLeastOne is true, the first batch is included
// even if it exceeds maxBytes. If there is nothing to read, dst is returned unchanged.
//
// Read returns ErrOffsetOutOfRange if offset is below StartOffset or above EndOffset. If it finds damage, it returns
// ErrFenced with a DamageError.
func (l *Log) Read(dst []byte, offset, limit int64, maxBytes int, atLeastOne bool) ([]byte, error) {
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	slice, err := l.find(offset, limit, maxBytes, atLeastOne)
	if err != nil {
		return dst, err
	}
	defer slice.Release()
	return slice.AppendTo(dst)
}

// Slice is like [Log.Read], but returns the batches' location in a file, for use with sendfile. The bytes won't
// change unless the log is truncated below limit.
func (l *Log) Slice(offset, limit int64, maxBytes int, atLeastOne bool) (Slice, error) {
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	return l.find(offset, limit, maxBytes, atLeastOne)
}

// find returns the batches for Read. The caller holds readMu.
func (l *Log) find(offset, limit int64, maxBytes int, atLeastOne bool) (Slice, error) {
	start, end := l.start.Load(), l.end.Load()
	if offset < start || offset > end {
		return Slice{}, fmt.Errorf("%w: %d, the log holds %d to %d", ErrOffsetOutOfRange, offset, start, end)
	}
	limit = min(limit, end)
	if offset >= limit {
		return Slice{}, nil
	}
	for i := l.segmentOf(offset); i < len(l.segments); i++ {
		s := l.segments[i]
		slice, found, err := l.findIn(s, offset, limit, maxBytes, atLeastOne)
		if err != nil || found {
			return slice, err
		}
		if !l.MayHaveGaps() && (i+1 == len(l.segments) || offset < l.segments[i+1].base) {
			return Slice{}, l.damaged(s, s.size.Load(), offset, errors.New("records are missing at the end of the segment"))
		}
	}
	return Slice{}, nil
}

// segmentOf returns the index of the segment that contains offset.
func (l *Log) segmentOf(offset int64) int { return segmentOf(l.segments, offset) }

func segmentOf(segments []*segment, offset int64) int {
	i := sort.Search(len(segments), func(i int) bool { return segments[i].base > offset })
	return max(i-1, 0)
}

// findIn locates the batches to read within one segment. found is false if the segment has no records at or after
// offset.
func (l *Log) findIn(s *segment, offset, limit int64, maxBytes int, atLeastOne bool) (slice Slice, found bool, err error) {
	size := s.size.Load()
	if size == 0 {
		return Slice{}, false, nil
	}
	f, err := s.file.acquire()
	if err != nil {
		return Slice{}, false, err
	}
	keep := false
	defer func() {
		if !keep {
			s.file.release()
		}
	}()
	w := windowOn(f)
	defer windows.Put(w)
	position, ok := l.hints.get(s.base, offset)
	if !ok {
		if position, err = l.lookup(s, w, offset, size); err != nil {
			return Slice{}, false, err
		}
	}
	var first record.Batch
	for ; position < size; position += int64(first.Size()) {
		if first, err = w.header(position, size); err != nil {
			return Slice{}, false, l.unreadable(s, position, offset, err)
		}
		if first.NextOffset() > offset {
			break
		}
	}
	if position >= size {
		return Slice{}, false, nil
	}
	if first, err = l.checkPlace(s, w, first, position, size, offset); err != nil {
		return Slice{}, false, err
	}
	end, upTo := position, limit
	nextOffset, firstEnd := first.NextOffset(), position+int64(first.Size())
	switch {
	case nextOffset > limit:
		return Slice{}, true, nil
	case s == l.active() && size-position <= int64(maxBytes) && s.end.Load() <= limit:
		// size was loaded before s.end, so s.end covers every batch within size.
		end, upTo = size, s.end.Load()
		l.hints.put(s.base, s.end.Load(), end)
	default:
		var next int64
		if end, next, err = l.lastWithin(s, w, first, position, position+int64(maxBytes), size, limit); err != nil {
			return Slice{}, false, err
		}
		if end == position { // the first batch is larger than maxBytes
			if !atLeastOne {
				return Slice{}, true, nil
			}
			end, next = firstEnd, nextOffset
		}
		l.hints.put(s.base, next, end)
		upTo = min(next, limit)
	}
	keep = true
	return Slice{File: f, Position: position, Size: int(end - position), End: upTo, log: l, segment: s}, true, nil
}

// errMisplaced describes a batch whose base offset is damaged.
var errMisplaced = errors.New("the batch's offsets are inconsistent with its neighbors")

// follows reports whether b's base offset is plausible, given that next is the expected offset.
func (l *Log) follows(b record.Batch, next int64) bool {
	return b.BaseOffset() == next || (b.BaseOffset() > next && l.MayHaveGaps())
}

// checkPlace checks that the first batch of a read has offsets consistent with its neighbors. It returns the batch's
// header, which the caller must use in place of b.
//
// A batch's checksum doesn't cover its base offset. If a bit flips there, a consumer could jump ahead and skip
// records. Checking every header would cost as much as reading the whole file, so the log only checks the headers
// that it reads anyway, at both ends of a slice. A reader can check the order of the rest itself. If it finds a
// problem, it refetches the suspect batch, which is then checked here.
func (l *Log) checkPlace(s *segment, w *window, b record.Batch, position, size, offset int64) (record.Batch, error) {
	next, following := b.NextOffset(), position+int64(b.Size())
	if next > s.end.Load() || (b.BaseOffset() > max(offset, s.base) && !l.MayHaveGaps()) {
		return nil, l.damaged(s, position, offset, errMisplaced)
	}
	if following == size {
		return b, nil
	}
	b = append(w.first[:0], b...)
	// If the next header is unreadable, leave the error to the read that actually needs it.
	if h, err := w.header(following, size); err == nil && !l.follows(h, next) {
		return nil, l.damaged(s, position, offset, errMisplaced)
	}
	return b, nil
}

// walkedBatches is the number of headers up to which a linear scan is faster than an index lookup.
const walkedBatches = 8

// lastWithin finds where a read should stop. Starting with the batch at position, it takes batches until one would
// cross the file position bound or the offset limit. It returns the end position, and a lower bound on the next
// batch's offset. If not even the first batch fits, it returns position and 0.
func (l *Log) lastWithin(s *segment, w *window, first record.Batch, position, bound, size, limit int64) (end, next int64, err error) {
	end, bound = position, min(bound, size)
	if bound-position > walkedBatches*int64(max(first.Size(), windowBytes)) {
		end, next = s.shortcut(w, position, bound, size, limit)
	}
	for end < bound {
		h, err := w.header(end, size)
		if err != nil {
			return 0, 0, l.unreadable(s, end, limit, err)
		}
		if end > position && !l.follows(h, next) {
			return 0, 0, l.damaged(s, end, next, errMisplaced)
		}
		if h.NextOffset() > limit || end+int64(h.Size()) > bound {
			break
		}
		end += int64(h.Size())
		next = h.NextOffset()
	}
	return end, next, nil
}

// shortcut uses the index to skip ahead to a batch between position and bound, and returns that batch's position and
// offset. If there is no usable entry, it returns position and 0.
func (s *segment) shortcut(w *window, position, bound, size, limit int64) (at, offset int64) {
	e, err := s.index.search(func(e indexEntry) bool { return e.value > bound || e.offset >= limit })
	if err != nil || e.value <= position {
		return position, 0 // the next lookup reports any error
	}
	h := w.indexed(e, size)
	if h == nil {
		return position, 0
	}
	return e.value, h.BaseOffset()
}

// indexed returns the header that an entry of the offset index points at, or nil if the entry doesn't match its batch.
func (w *window) indexed(e indexEntry, size int64) record.Batch {
	if h, err := w.header(e.value, size); err == nil && h.LastOffset() == e.offset {
		return h
	}
	return nil
}

// lookup uses the index to find a position at or before the batch that contains offset. It rebuilds the index if that
// turns out not to match the segment.
func (l *Log) lookup(s *segment, w *window, offset, size int64) (int64, error) {
	if err := l.ensureIndexes(s); err != nil {
		return 0, err
	}
	for range 2 {
		e, err := s.index.search(func(e indexEntry) bool { return e.offset > offset })
		if err == nil && e == noEntry {
			return 0, nil
		}
		if err == nil && w.indexed(e, size) != nil {
			return e.value, nil
		}
		if s == l.active() {
			return 0, nil // scan from the start: a reader may not rebuild the active segment's index
		}
		if err := l.rebuildIndexes(s, "an entry does not point at its batch"); err != nil {
			return 0, err
		}
	}
	return 0, nil
}

// unreadable handles a failed read. Corrupt or missing data fences the log, whereas an I/O error is just returned
// with context.
func (l *Log) unreadable(s *segment, position, offset int64, err error) error {
	if errors.Is(err, errBadHeader) || errors.Is(err, io.ErrUnexpectedEOF) {
		return l.damaged(s, position, offset, err)
	}
	return fmt.Errorf("storage: read %s at byte %d: %w", s.file.name(), position, err)
}

var errBadHeader = errors.New("storage: invalid batch header")

// windowBytes is how much is read at a time when scanning headers. One read covers many small batches.
const windowBytes = 4 << 10

// window is a buffered reader for batch headers.
type window struct {
	file  io.ReaderAt
	at    int64
	valid int
	bytes [windowBytes]byte
	first [record.HeaderSize]byte // keeps a header while others are read
}

var windows = sync.Pool{New: func() any { return new(window) }}

// scratches holds buffers for index searches.
var scratches = sync.Pool{New: func() any {
	b := make([]byte, windowBytes)
	return &b
}}

// windowOn returns an empty window on a file. The caller must put it back into windows.
func windowOn(f io.ReaderAt) *window {
	w := windows.Get().(*window)
	w.file = f
	w.at = 0
	w.valid = 0
	return w
}

// header returns the batch header at position, in a segment of the given size. The header is valid until the next
// call.
func (w *window) header(position, size int64) (record.Batch, error) {
	if position+record.HeaderSize > size {
		return nil, fmt.Errorf("%w: %d bytes left", errBadHeader, size-position)
	}
	if position < w.at || position+record.HeaderSize > w.at+int64(w.valid) {
		n := int(min(size-position, windowBytes))
		w.valid = 0
		if err := vfs.ReadFull(w.file, w.bytes[:n], position); err != nil {
			return nil, err
		}
		w.at = position
		w.valid = n
	}
	i := position - w.at
	h := record.Batch(w.bytes[i : i+record.HeaderSize])
	if err := h.ValidateFields(); err != nil {
		return nil, fmt.Errorf("%w: %w", errBadHeader, err)
	}
	if position+int64(h.Size()) > size {
		return nil, fmt.Errorf("%w: batch of %d bytes, %d left", errBadHeader, h.Size(), size-position)
	}
	return h, nil
}

// hints caches the file positions at which recent reads ended, since consumers usually continue from there. For each
// hint, the batch that contains offset starts at or after position.
type hints struct {
	mu      sync.Mutex
	entries []hint // created by the first put, because most logs have no readers
	next    int
}

const maxHints = 8

type hint struct {
	base, offset, position int64
}

func (h *hints) get(base, offset int64) (position int64, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range h.entries {
		if e := &h.entries[i]; e.offset == offset && e.base == base && e.position > 0 {
			return e.position, true
		}
	}
	return 0, false
}

func (h *hints) put(base, offset, position int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range h.entries {
		if e := &h.entries[i]; e.offset == offset && e.base == base {
			e.position = position
			return
		}
	}
	if h.entries == nil {
		h.entries = make([]hint, maxHints)
	}
	h.entries[h.next] = hint{base, offset, position}
	h.next = (h.next + 1) % len(h.entries)
}

func (h *hints) clear() {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.entries)
}
