package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"sort"
	"sync"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Both indexes use Kafka's big-endian entry formats. Both fields increase from one entry to the next. Offsets are
// relative to the segment's base offset.
//
//	.index      last offset of a batch int32 | position of that batch int32
//	.timeindex  largest timestamp so far int64 | last offset of the batch that contains it int32
const (
	indexEntrySize = 8
	timeEntrySize  = 12
)

// indexFlushBytes is how many bytes of entries are buffered before they are written to the file.
const indexFlushBytes = 4096

var errIndex = errors.New("storage: index does not fit its segment")

// index is a file of fixed-size entries. Appends to the log add entries, and reads search them. The newest entries
// may exist only in memory. Callers verify every result against the segment, so a damaged index can slow reads down
// but can't lose data.
type index struct {
	file  handle
	entry int // size of an entry in bytes

	mu       sync.Mutex
	inMemory bool // there is no file yet, so all entries are in pending
	loaded   bool
	flushed  int    // entries in the file
	pending  []byte // entries not yet written to the file
	synced   bool   // all flushed entries are durable
	last     []byte // copy of the last entry, or empty
}

// loadLocked reads the number of entries. A missing file is an empty index.
func (x *index) loadLocked() error {
	if x.loaded {
		return nil
	}
	f, err := x.file.acquire()
	if errors.Is(err, fs.ErrNotExist) {
		x.reset()
		return nil
	}
	if err != nil {
		return err
	}
	defer x.file.release()
	size, err := f.Size()
	if err != nil {
		return err
	}
	if size%int64(x.entry) != 0 {
		return fmt.Errorf("%w: %s has %d bytes, entries have %d", errIndex, x.file.name(), size, x.entry)
	}
	x.reset()
	x.flushed = int(size) / x.entry
	if x.flushed > 0 {
		x.last = make([]byte, x.entry)
		return vfs.ReadFull(f, x.last, size-int64(x.entry))
	}
	return nil
}

// reset empties the index.
func (x *index) reset() {
	x.loaded = true
	x.synced = true
	x.flushed = 0
	x.pending = x.pending[:0]
	x.last = x.last[:0]
}

// count returns the number of entries. The index must be loaded.
func (x *index) count() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.flushed + len(x.pending)/x.entry
}

// entries returns the number of entries, loading the index if necessary. It returns 0 if loading fails.
func (x *index) entries() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.loadLocked() != nil {
		return 0
	}
	return x.flushed + len(x.pending)/x.entry
}

// settle writes the file of an index that was built in memory.
func (x *index) settle() error {
	x.mu.Lock()
	x.inMemory = false
	err := x.flushLocked()
	x.mu.Unlock()
	if err != nil {
		return err
	}
	return x.ensureFile()
}

// lastEntry appends the last entry to dst, if there is one.
func (x *index) lastEntry(dst []byte) []byte {
	x.mu.Lock()
	defer x.mu.Unlock()
	return append(dst, x.last...)
}

// append adds an entry, and flushes the buffer if it is full. If the flush fails, the entries stay buffered until the
// next attempt.
func (x *index) append(entry []byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.pending = append(x.pending, entry...)
	x.last = append(x.last[:0], entry...)
	if len(x.pending) >= indexFlushBytes && !x.inMemory {
		// A persistent error will be reported by the final flush, when the segment is rolled.
		_ = x.flushLocked()
	}
}

func (x *index) flush(sync bool) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.flushLocked(); err != nil || !sync || x.synced {
		return err
	}
	f, err := x.file.acquire()
	if err != nil {
		return err
	}
	defer x.file.release()
	if err := f.Sync(); err != nil {
		return fmt.Errorf("storage: sync %s: %w", x.file.name(), err)
	}
	x.synced = true
	return nil
}

// flushLocked writes the pending entries. It creates a missing file.
func (x *index) flushLocked() error {
	if !x.loaded || len(x.pending) == 0 {
		return nil
	}
	f, err := x.file.acquire()
	if errors.Is(err, fs.ErrNotExist) {
		if f, err = x.file.fs.Create(x.file.name()); err == nil {
			x.file.adopt(f)
		}
	}
	if err != nil {
		return err
	}
	defer x.file.release()
	if _, err := f.WriteAt(x.pending, int64(x.flushed)*int64(x.entry)); err != nil {
		return fmt.Errorf("storage: write %s: %w", x.file.name(), err)
	}
	x.flushed += len(x.pending) / x.entry
	x.pending = x.pending[:0]
	x.synced = false
	return nil
}

// ensureFile creates an empty file for an index without entries, because Kafka's tools expect one
// for each full segment.
func (x *index) ensureFile() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, err := x.file.fs.Stat(x.file.name()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := x.file.fs.Create(x.file.name())
	if err != nil {
		return err
	}
	return f.Close()
}

// search returns the last entry that doesn't satisfy the predicate, or false if there is none. As with sort.Search,
// the predicate must be false for a prefix of the entries and true for the rest. The entry is valid until scratch is
// reused.
func (x *index) search(scratch []byte, after func(entry []byte) bool) (entry []byte, ok bool, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.loadLocked(); err != nil {
		return nil, false, err
	}
	if n := len(x.pending) / x.entry; n > 0 && !after(x.pending[:x.entry]) {
		i := sort.Search(n, func(i int) bool { return after(x.pending[i*x.entry : (i+1)*x.entry]) })
		return append(scratch[:0], x.pending[(i-1)*x.entry:i*x.entry]...), true, nil
	}
	if x.flushed == 0 {
		return nil, false, nil
	}
	f, err := x.file.acquire()
	if err != nil {
		return nil, false, err
	}
	defer x.file.release()
	return x.searchFile(f, scratch, after)
}

// searchFile binary-searches the file until the remaining range fits in scratch, and then finishes in memory.
func (x *index) searchFile(f vfs.File, scratch []byte, after func(entry []byte) bool) ([]byte, bool, error) {
	scratch = scratch[:cap(scratch)]
	perBlock := len(scratch) / x.entry
	low, high := 0, x.flushed // the first entry that satisfies the predicate is in [low, high]
	for high-low > perBlock {
		middle := low + (high-low)/2
		probe := scratch[:x.entry]
		if err := vfs.ReadFull(f, probe, int64(middle)*int64(x.entry)); err != nil {
			return nil, false, err
		}
		if after(probe) {
			high = middle
		} else {
			low = middle
		}
	}
	block := scratch[:(high-low)*x.entry]
	if err := vfs.ReadFull(f, block, int64(low)*int64(x.entry)); err != nil {
		return nil, false, err
	}
	i := sort.Search(high-low, func(i int) bool { return after(block[i*x.entry : (i+1)*x.entry]) })
	if i == 0 {
		// low only ever moves to an entry that fails the predicate, so it is still 0 here and no entry fails it.
		return nil, false, nil
	}
	return block[(i-1)*x.entry : i*x.entry], true, nil
}

func (x *index) truncate(n int) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.loaded {
		return fmt.Errorf("storage: truncate %s before it is loaded", x.file.name())
	}
	if n >= x.flushed {
		x.pending = x.pending[:min(len(x.pending), (n-x.flushed)*x.entry)]
	} else {
		f, err := x.file.acquire()
		if err != nil {
			return err
		}
		defer x.file.release()
		if err := f.Truncate(int64(n) * int64(x.entry)); err != nil {
			return fmt.Errorf("storage: truncate %s: %w", x.file.name(), err)
		}
		x.flushed = n
		x.pending = x.pending[:0]
		x.synced = false
	}
	return x.reloadLast()
}

func (x *index) reloadLast() error {
	x.last = x.last[:0]
	if n := len(x.pending); n > 0 {
		x.last = append(x.last, x.pending[n-x.entry:]...)
		return nil
	}
	if x.flushed == 0 {
		return nil
	}
	f, err := x.file.acquire()
	if err != nil {
		return err
	}
	defer x.file.release()
	x.last = append(x.last, make([]byte, x.entry)...)
	return vfs.ReadFull(f, x.last, int64(x.flushed-1)*int64(x.entry))
}

// discard empties the index and removes its file.
func (x *index) discard() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.file.drop()
	if err := x.file.fs.Remove(x.file.name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	x.reset()
	return nil
}

// replace replaces all entries, both in memory and on disk.
func (x *index) replace(entries []byte) error {
	if err := x.discard(); err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.pending = append(x.pending[:0], entries...)
	if len(entries) > 0 {
		x.last = append(x.last[:0], entries[len(entries)-x.entry:]...)
	}
	// If the disk is full, the entries stay in memory.
	if err := x.flushLocked(); err != nil && !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	return nil
}

func (x *index) all() ([]byte, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.loadLocked(); err != nil {
		return nil, err
	}
	entries := make([]byte, x.flushed*x.entry, x.flushed*x.entry+len(x.pending))
	if x.flushed > 0 {
		f, err := x.file.acquire()
		if err != nil {
			return nil, err
		}
		defer x.file.release()
		if err := vfs.ReadFull(f, entries, 0); err != nil {
			return nil, err
		}
	}
	return append(entries, x.pending...), nil
}

func appendIndexEntry(dst []byte, relativeOffset, position int32) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(relativeOffset))
	return binary.BigEndian.AppendUint32(dst, uint32(position))
}

func indexEntry(b []byte) (relativeOffset, position int32) {
	return int32(binary.BigEndian.Uint32(b)), int32(binary.BigEndian.Uint32(b[4:]))
}

func appendTimeEntry(dst []byte, timestamp int64, relativeOffset int32) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(timestamp))
	return binary.BigEndian.AppendUint32(dst, uint32(relativeOffset))
}

func timeEntry(b []byte) (timestamp int64, relativeOffset int32) {
	return int64(binary.BigEndian.Uint64(b)), int32(binary.BigEndian.Uint32(b[8:]))
}

// validIndex checks that an offset index's entries are increasing and lie within the segment's size and offset range.
func validIndex(entries []byte, size, offsets int64) error {
	previousOffset, previousPosition := int32(-1), int32(-1)
	for i := 0; i+indexEntrySize <= len(entries); i += indexEntrySize {
		offset, position := indexEntry(entries[i:])
		if offset <= previousOffset || position <= previousPosition || int64(position) >= size || int64(offset) >= offsets {
			return fmt.Errorf("%w: offset entry %d is %d at %d after %d at %d, segment has %d bytes and %d offsets", errIndex, i/indexEntrySize, offset, position, previousOffset, previousPosition, size, offsets)
		}
		previousOffset, previousPosition = offset, position
	}
	return nil
}

// validTimes checks that a time index's entries are increasing and lie within the segment's offset range.
func validTimes(entries []byte, offsets int64) error {
	previousTime := int64(-1)
	previousOffset := int32(-1)
	for i := 0; i+timeEntrySize <= len(entries); i += timeEntrySize {
		timestamp, offset := timeEntry(entries[i:])
		if timestamp <= previousTime || offset <= previousOffset || int64(offset) >= offsets {
			return fmt.Errorf("%w: time entry %d is %d at offset %d after %d at %d, segment has %d offsets", errIndex, i/timeEntrySize, timestamp, offset, previousTime, previousOffset, offsets)
		}
		previousTime, previousOffset = timestamp, offset
	}
	return nil
}
