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
	handle   *handle
	log      *Log
	segment  *segment
}

func (s Slice) Release() {
	if s.handle != nil {
		s.handle.release()
	}
}

// Failed tells the log, before Release, that the slice could not be read. The log reads it
// again, unless it was truncated in the meantime. A file that is too short is damage. If the
// disk fails again, [Log.Unreadable] returns the error.
func (s Slice) Failed() {
	if s.log != nil {
		s.log.checkSlice(s)
	}
}

func (l *Log) checkSlice(s Slice) {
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

// Unreadable returns why part of the log could not be read twice, see [Slice.Failed]. It returns
// each failure once, and nil without one.
func (l *Log) Unreadable() error {
	if l.unread.Load() == nil {
		return nil
	}
	if err := l.unread.Swap(nil); err != nil {
		return *err
	}
	return nil
}

// checkBytes is the size of the reads that check a slice.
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

// Read appends whole batches to dst, beginning with the one that contains offset. It reads batches
// that end at or below limit and fit into maxBytes, from one segment. With atLeastOne it returns
// the first batch even if that is larger. It returns dst unchanged if there is nothing below limit.
//
// Errors: ErrOffsetOutOfRange below StartOffset and above EndOffset; ErrFenced with a DamageError.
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

// Slice is [Log.Read] for sendfile: it returns where the batches are. They do not change unless the
// log is truncated below limit.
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
		if !l.mayHaveGaps() && (i+1 == len(l.segments) || offset < l.segments[i+1].base) {
			return Slice{}, l.damaged(s, s.size.Load(), offset, errors.New("records are missing at the end of the segment"))
		}
	}
	return Slice{}, nil
}

// segmentOf returns the index of the segment that contains offset.
func (l *Log) segmentOf(offset int64) int {
	i := sort.Search(len(l.segments), func(i int) bool { return l.segments[i].base > offset })
	return max(i-1, 0)
}

// findIn is find within a segment. found is false if all its batches end at or below offset.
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
	w := windows.Get().(*window)
	defer windows.Put(w)
	w.reset(f)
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
		// size was loaded before end, so all batches within size end below it.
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
	return Slice{File: f, Position: position, Size: int(end - position), End: upTo, handle: &s.file, log: l, segment: s}, true, nil
}

// errMisplaced describes a batch whose base offset is damaged.
var errMisplaced = errors.New("the offsets of the batch do not fit those of its neighbors")

// follows reports whether a batch can come after one that ends at the offset next.
func (l *Log) follows(b record.Batch, next int64) bool {
	return b.BaseOffset() == next || (b.BaseOffset() > next && l.mayHaveGaps())
}

// checkPlace compares the first batch of a read at offset with its neighbors, and returns its header again.
//
// The checksum of a batch does not cover its base offset. If a bit flips there, a consumer takes the batch for a later one,
// and continues behind it without the records in between. Reading all headers would cost as much as reading the file. So
// the log checks those that it reads anyway, at both ends of a slice. A reader can see that the others are in order, and
// if they are not, it asks for the batch in question.
func (l *Log) checkPlace(s *segment, w *window, b record.Batch, position, size, offset int64) (record.Batch, error) {
	next, following := b.NextOffset(), position+int64(b.Size())
	if next > s.end.Load() || (b.BaseOffset() > max(offset, s.base) && !l.mayHaveGaps()) {
		return nil, l.damaged(s, position, offset, errMisplaced)
	}
	if following == size {
		return b, nil
	}
	b = append(w.first[:0], b...)
	// A header that cannot be read is reported by the read that needs it.
	if h, err := w.header(following, size); err == nil && !l.follows(h, next) {
		return nil, l.damaged(s, position, offset, errMisplaced)
	}
	return b, nil
}

// walkedBatches is the number of headers that are read faster than the index is searched.
const walkedBatches = 8

// lastWithin returns the end position of the last batch, from first at position on, that ends at or
// before bound and limit. next is an offset at or before the batch that follows. They are position
// and 0 if first does not fit.
func (l *Log) lastWithin(s *segment, w *window, first record.Batch, position, bound, size, limit int64) (end, next int64, err error) {
	end, bound = position, min(bound, size)
	if bound-position > walkedBatches*int64(max(first.Size(), windowBytes)) {
		end, next = l.shortcut(s, w, position, bound, size, limit)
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

// shortcut returns the position and offset of a batch between position and bound from the index, or
// position and 0 without one that fits.
func (l *Log) shortcut(s *segment, w *window, position, bound, size, limit int64) (at, offset int64) {
	scratch := scratches.Get().(*[]byte)
	defer scratches.Put(scratch)
	entry, ok, err := s.index.search(*scratch, func(e []byte) bool {
		relative, at := indexEntry(e)
		return int64(at) > bound || s.base+int64(relative) >= limit
	})
	if err != nil || !ok {
		return position, 0
	}
	relative, start := indexEntry(entry)
	if int64(start) <= position || int64(start) >= size {
		return position, 0
	}
	h, err := w.header(int64(start), size)
	if err != nil || h.LastOffset() != s.base+int64(relative) {
		return position, 0
	}
	return int64(start), h.BaseOffset()
}

// lookup returns a position at or before the batch that contains offset, from the index. It
// rebuilds an index that does not fit its segment.
func (l *Log) lookup(s *segment, w *window, offset, size int64) (int64, error) {
	if err := l.ensureIndexes(s); err != nil {
		return 0, err
	}
	for range 2 {
		scratch := scratches.Get().(*[]byte)
		entry, ok, err := s.index.search(*scratch, func(e []byte) bool {
			relative, _ := indexEntry(e)
			return s.base+int64(relative) > offset
		})
		relative, position := int32(0), int32(0)
		if ok {
			relative, position = indexEntry(entry)
		}
		scratches.Put(scratch)
		if err == nil && !ok {
			return 0, nil
		}
		if err == nil && int64(position) < size {
			if h, err := w.header(int64(position), size); err == nil && h.LastOffset() == s.base+int64(relative) {
				return int64(position), nil
			}
		}
		if s == l.active() {
			return 0, nil // only the appender changes this index; the next start rebuilds it
		}
		if err := l.rebuildIndexes(s, "an entry does not point at its batch"); err != nil {
			return 0, err
		}
	}
	return 0, nil
}

// unreadable fences the log if data is damaged. It only wraps the error if the disk could not be
// read.
func (l *Log) unreadable(s *segment, position, offset int64, err error) error {
	if errors.Is(err, errBadHeader) || errors.Is(err, io.ErrUnexpectedEOF) {
		return l.damaged(s, position, offset, err)
	}
	return fmt.Errorf("storage: read %s at byte %d: %w", s.file.name(), position, err)
}

var errBadHeader = errors.New("storage: invalid batch header")

// windowBytes is the size of the reads for headers. Many small batches fit into one.
const windowBytes = 4 << 10

// window reads the headers of batches from a file, several with one read.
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

func (w *window) reset(f io.ReaderAt) {
	w.file = f
	w.at = 0
	w.valid = 0
}

// header returns the header at position. size is that of the segment. The header is valid until the
// next call.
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

// hints remembers where the last reads ended, because their consumers continue there. The batches
// from offset on are at or after position.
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
