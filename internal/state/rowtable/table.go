// Package rowtable is a hash table of encoded rows. It holds the recent writes of a store in front of older ones, so
// it remembers deletions too.
//
// The table has no pointer and no allocation for each row, so millions of rows cost the garbage collector nothing. Rows
// are appended to a queue of segments, and an index maps keys to their latest rows. A row of the same size is
// overwritten in place until its segment is sealed. The owner reclaims memory from the oldest end of the queue. This is
// the hybrid log of FASTER (Chandramouli et al., SIGMOD 2018).
//
// A hash table has no order, so a scan reads all rows. A table that is scanned often can also keep its keys sorted, see
// [Table.Order].
package rowtable

import (
	"bytes"
	"hash/maphash"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
)

// Table maps keys to rows. The zero value is empty. Get and Range may run concurrently with each other.
type Table struct {
	index    index
	order    *order // nil before Order
	segments [][]byte
	// first is the number of segments[0]. Segments with a number below sealed never get new values.
	first, sealed uint64
	// used is the size of all segments, and live the size of the current rows, including deletions.
	used, live int
	// ranges counts the open results of Range, whose rows must not be overwritten.
	ranges atomic.Int32
	// attached are the open results of Range that have not read all their rows from the table. mu guards them.
	mu       sync.Mutex
	attached []*Range
	// prefetched keeps the compiler from removing the loads of Prefetch.
	prefetched byte
}

// Row is the latest write of a key. It refers to the memory of its table.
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

// seed keeps producers from choosing keys that collide. No result depends on it.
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

// Order makes the table keep its keys sorted from now on, so that Range reads only the rows that it returns. That costs a
// second copy of each key, and a search for each new one. Order is a write.
func (t *Table) Order() {
	if t.order != nil {
		return
	}
	keys := make([][]byte, 0, t.Len())
	for _, s := range t.index.slots { // All would also return the rows that Restore has not reached yet
		if s != 0 {
			keys = append(keys, decode(t.segments[s.segment(t.first)][s.offset():]).Key())
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	t.order = new(order)
	for _, key := range keys {
		t.order.insert(key)
	}
}

// Ordered reports whether the table keeps its keys sorted.
func (t *Table) Ordered() bool { return t.order != nil }

// Garbage returns the part of Bytes that replaced rows and the segments themselves need.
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

// Prefetch loads the rows of keys into the processor's cache before they are written. In a large table, each write
// waits for main memory twice. The loads here do not depend on each other, so the processor overlaps them.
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

// Reset removes all rows and the order. Any table can then reuse their memory.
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

// find returns the slot and the entry of a key, or the free slot for it and a zero entry.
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

// succeed accounts for a new row of a key in the place of old, which is zero for a new key.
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

// replace turns a row into garbage.
func (t *Table) replace(old entry) {
	*old.flags |= flagReplaced
	t.live -= old.size
}
