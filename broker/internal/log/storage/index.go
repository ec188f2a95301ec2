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

// indexEntry is a decoded entry of either index.
type indexEntry struct {
	offset int64 // the last offset of a batch
	value  int64 // that batch's position or timestamp
}

// noEntry precedes every valid entry.
var noEntry = indexEntry{-1, -1}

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
	flushed  int        // entries in the file
	pending  []byte     // entries not yet written to the file
	synced   bool       // all flushed entries are durable
	last     indexEntry // noEntry if there is none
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
	return x.reloadLast()
}

// reset empties the index.
func (x *index) reset() {
	x.loaded = true
	x.synced = true
	x.flushed = 0
	x.pending = x.pending[:0]
	x.last = noEntry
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

// lastEntry returns the last entry, or noEntry. The index must be loaded.
func (x *index) lastEntry() indexEntry {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.last
}

// append adds an entry, and flushes the buffer if it is full. If the flush fails, the entries stay buffered until the
// next attempt.
func (x *index) append(e indexEntry) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.pending = x.encode(x.pending, e)
	x.last = e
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

// search returns the last entry that doesn't satisfy the predicate, or noEntry if there is none. As with sort.Search,
// the predicate must be false for a prefix of the entries and true for the rest.
func (x *index) search(after func(indexEntry) bool) (indexEntry, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.loadLocked(); err != nil {
		return noEntry, err
	}
	if e := x.searchIn(x.pending, after); e != noEntry || x.flushed == 0 {
		return e, nil
	}
	scratch := scratches.Get().(*[]byte)
	defer scratches.Put(scratch)
	// Binary-search the file until the remaining range fits in scratch, and then finish in memory. low only ever moves to
	// an entry that fails the predicate, so the result is within that range.
	low, high := 0, x.flushed
	for (high-low)*x.entry > len(*scratch) {
		middle := low + (high-low)/2
		probe := (*scratch)[:x.entry]
		if err := x.read(probe, middle); err != nil {
			return noEntry, err
		}
		if after(x.decode(probe, 0)) {
			high = middle
		} else {
			low = middle
		}
	}
	block := (*scratch)[:(high-low)*x.entry]
	if err := x.read(block, low); err != nil {
		return noEntry, err
	}
	return x.searchIn(block, after), nil
}

// searchIn is like search, for entries in memory.
func (x *index) searchIn(entries []byte, after func(indexEntry) bool) indexEntry {
	n := sort.Search(len(entries)/x.entry, func(n int) bool { return after(x.decode(entries, n)) })
	if n == 0 {
		return noEntry
	}
	return x.decode(entries, n-1)
}

// read fills dst from the file, starting with entry number n.
func (x *index) read(dst []byte, n int) error {
	if len(dst) == 0 {
		return nil // the file may not exist
	}
	f, err := x.file.acquire()
	if err != nil {
		return err
	}
	defer x.file.release()
	return vfs.ReadFull(f, dst, int64(n)*int64(x.entry))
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
	x.last = noEntry
	if n := len(x.pending) / x.entry; n > 0 {
		x.last = x.decode(x.pending, n-1)
	} else if x.flushed > 0 {
		entry := make([]byte, x.entry)
		if err := x.read(entry, x.flushed-1); err != nil {
			return err
		}
		x.last = x.decode(entry, 0)
	}
	return nil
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

// replace replaces all entries, both in memory and on disk, with those of an index that was built in memory.
func (x *index) replace(fresh *index) error {
	if err := x.discard(); err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.pending = fresh.pending
	x.last = fresh.last
	// If the disk is full, the entries stay in memory.
	if err := x.flushLocked(); err != nil && !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	return nil
}

// validBelow returns how many leading entries are below the offset end, and the last of them. It checks that they
// increase, and that no value exceeds maxValue.
func (x *index) validBelow(end, maxValue int64) (n int, last indexEntry, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.loadLocked(); err != nil {
		return 0, noEntry, err
	}
	entries := make([]byte, x.flushed*x.entry, x.flushed*x.entry+len(x.pending))
	if err := x.read(entries, 0); err != nil {
		return 0, noEntry, err
	}
	entries = append(entries, x.pending...)
	for last = noEntry; n < len(entries)/x.entry; n++ {
		e := x.decode(entries, n)
		if e.offset >= end {
			break
		}
		if e.offset < x.file.base || e.offset <= last.offset || e.value <= last.value || e.value > maxValue {
			return 0, noEntry, fmt.Errorf("%w: entry %d of %s is %+v after %+v", errIndex, n, x.file.name(), e, last)
		}
		last = e
	}
	return n, last, nil
}

func (x *index) encode(dst []byte, e indexEntry) []byte {
	relative := uint32(e.offset - x.file.base)
	if x.entry == timeEntrySize {
		dst = binary.BigEndian.AppendUint64(dst, uint64(e.value))
		return binary.BigEndian.AppendUint32(dst, relative)
	}
	dst = binary.BigEndian.AppendUint32(dst, relative)
	return binary.BigEndian.AppendUint32(dst, uint32(e.value))
}

// decode returns entry number n of entries.
func (x *index) decode(entries []byte, n int) indexEntry {
	b := entries[n*x.entry:]
	int32At := func(at int) int64 { return int64(int32(binary.BigEndian.Uint32(b[at:]))) }
	if x.entry == timeEntrySize {
		return indexEntry{offset: x.file.base + int32At(8), value: int64(binary.BigEndian.Uint64(b))}
	}
	return indexEntry{offset: x.file.base + int32At(0), value: int32At(4)}
}
