// Package rowtable implements a hash table of encoded rows. It serves as a write buffer on top of a store's older
// data, so it records deletions as well as values.
//
// The table needs no per-row pointers or allocations, so millions of rows add no work for the garbage collector. Rows
// are appended to a queue of segments, and an index maps each key to its latest row. An update of the same size
// overwrites the row in place, unless its segment has been sealed. The owner reclaims memory from the oldest end of
// the queue. This design is FASTER's hybrid log (Chandramouli et al., SIGMOD 2018).
//
// A hash table is unordered, so a scan must read every row. A table that is scanned often can also keep its keys
// sorted; see [Table.Order].
package rowtable

import (
	"bytes"
	"hash/maphash"
	"iter"
	"sync"
	"sync/atomic"
)

// Table maps keys to rows. The zero value is empty. Get and Range may run concurrently with each other.
type Table struct {
	index    index
	order    *order // the sorted keys; nil until Order is called
	segments [][]byte
	// first is the segment number of segments[0]. Segments numbered below sealed never receive new values.
	first, sealed uint64
	// used is the size of all segments, and live the size of the current rows, including deletions.
	used, live int
	// ranges counts the open Ranges. While there are any, rows must not be overwritten in place.
	ranges atomic.Int32
	// attached lists the open Ranges that haven't loaded all of their rows yet. It is guarded by mu.
	mu       sync.Mutex
	attached []*Range
	// prefetched keeps the compiler from optimizing away Prefetch's loads.
	prefetched byte
}

// Row is the latest write for a key. It points into the table's memory.
type Row struct {
	data    []byte
	keySize uint32
	// Deleted reports whether the write is a deletion.
	Deleted bool
}

// Key returns the key. It stays valid until [Table.Reset].
func (r Row) Key() []byte { return r.data[:r.keySize:r.keySize] }

// Value returns the value of a row that is not deleted. It is valid until the next write to the table.
func (r Row) Value() []byte { return r.data[r.keySize:] }

// seed is random so that producers can't craft colliding keys. It never affects results.
var seed = maphash.MakeSeed()

// Len returns the number of keys, including deleted ones.
func (t *Table) Len() int { return t.index.count }

// Bytes returns the approximate memory in use.
func (t *Table) Bytes() int {
	size := t.live + t.Garbage() + 8*len(t.index.slots)
	if t.order != nil {
		size += t.order.bytes
	}
	return size
}

// Order makes the table keep its keys sorted from now on, so that Range reads only the rows it returns. The cost is a
// second copy of each key, and a search on each insertion. For concurrency purposes, Order counts as a write.
func (t *Table) Order() {
	if t.order != nil {
		return
	}
	entries := make([]sortEntry, 0, t.Len())
	for _, s := range t.index.slots { // don't use t.All, which would include rows that Restore hasn't indexed yet
		if s != 0 {
			entries = append(entries, sortEntry{segment: uint32(s.segment(t.first)), offset: uint32(s.offset())})
		}
	}
	for i, e := range entries {
		entries[i].digits = digitsAt(t.rowOf(e).Key(), 0)
	}
	t.order = new(order)
	for row := range t.inKeyOrder(entries) {
		t.order.insert(row.Key())
	}
}

// Ordered reports whether the table keeps its keys sorted.
func (t *Table) Ordered() bool { return t.order != nil }

// Garbage returns the number of bytes taken up by replaced rows and per-segment overhead.
func (t *Table) Garbage() int { return t.used - t.live + segmentOverhead*len(t.segments) }

// Get returns the latest write of a key.
func (t *Table) Get(key []byte) (Row, bool) {
	if t.Len() == 0 {
		return Row{}, false
	}
	_, e := t.find(key, hashOf(key))
	return e.Row, e.flags != nil
}

// Put copies a key and its value to the table.
func (t *Table) Put(key, value []byte) { t.write(key, value, 0) }

// Delete records the deletion of a key.
func (t *Table) Delete(key []byte) { t.write(key, nil, flagDeleted) }

// PrefetchKeys is the maximum number of keys for Prefetch.
const PrefetchKeys = 32

// Prefetch loads the given keys' rows into the CPU cache ahead of writing them. In a large table, each write would
// otherwise stall on two cache misses. The loads here are independent, so the CPU can overlap them.
func (t *Table) Prefetch(keys [][]byte) {
	const fitsInCache = 1 << 14
	slots := t.index.slots
	if len(slots) <= fitsInCache {
		return
	}
	var hashes [PrefetchKeys]uint32
	var found [PrefetchKeys]slot
	mask := uint32(len(slots) - 1)
	for i, key := range keys {
		hashes[i] = hashOf(key)
	}
	for i := range keys {
		found[i] = slots[hashes[i]&mask]
	}
	rows := found[:0]
	for i, s := range found[:len(keys)] {
		for at := hashes[i] + 1; s != 0 && s.hash() != hashes[i]; at++ {
			s = slots[at&mask]
		}
		if s != 0 {
			rows = append(rows, s)
		}
	}
	for _, s := range rows {
		t.prefetched += t.segments[s.segment(t.first)][s.offset()]
	}
}

// DeleteBefore deletes the keys of the table that are less than bound. It reads all rows.
func (t *Table) DeleteBefore(bound []byte) {
	for r := range t.All() {
		if !r.Deleted && bytes.Compare(r.Key(), bound) < 0 {
			t.Delete(r.Key())
		}
	}
}

// All returns the latest write of each key. The order depends only on the sequence of writes.
func (t *Table) All() iter.Seq[Row] { return t.Oldest(len(t.segments)) }

// Reset empties the table and makes it unordered again. Its segments are recycled for use by any table.
func (t *Table) Reset() {
	for _, s := range t.segments {
		if cap(s) == SegmentBytes {
			spareSegments.Put((*[SegmentBytes]byte)(s[:SegmentBytes]))
		}
	}
	t.index.reset()
	t.order = nil
	t.segments = nil
	t.first = 0
	t.sealed = 0
	t.used = 0
	t.live = 0
}

// find returns key's slot and entry. If the key is absent, it returns the free slot to use and a zero entry.
func (t *Table) find(key []byte, hash uint32) (*slot, entry) {
	slots := t.index.slots
	for i, mask := int(hash), len(slots)-1; ; i++ {
		s := &slots[i&mask]
		if *s == 0 {
			return s, entry{}
		}
		if s.hash() == hash {
			if e := decode(t.segments[s.segment(t.first)][s.offset():]); bytes.Equal(e.Key(), key) {
				return s, e
			}
		}
	}
}

func (t *Table) write(key, value []byte, flags byte) {
	t.detachRanges()
	t.index.reserve()
	hash := hashOf(key)
	s, old := t.find(key, hash)
	if old.flags != nil && *old.flags == flags && len(old.Value()) == len(value) &&
		t.first+s.segment(t.first) >= t.sealed && t.ranges.Load() == 0 {
		copy(old.Value(), value)
		return
	}
	t.succeed(key, old)
	*s = t.append(hash, key, value, flags)
}

// succeed updates the bookkeeping when a new row is written for key. old is the entry being replaced, or zero if the
// key is new.
func (t *Table) succeed(key []byte, old entry) {
	if old.flags != nil {
		t.replace(old)
		return
	}
	t.index.count++
	if t.order != nil {
		t.order.insert(key)
	}
}

// replace marks a row as garbage.
func (t *Table) replace(old entry) {
	*old.flags |= flagReplaced
	t.live -= old.size
}
