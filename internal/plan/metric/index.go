package metric

import (
	"hash/maphash"
	"math/bits"
)

// Index maps series hashes to slots in the caller's table, numbered from 0. The zero value is an empty index. It is
// not safe for concurrent use, and even [Index.Find] modifies it.
//
// A plain map would work, but it takes over 20 bytes per series, and each lookup causes several CPU cache misses. Index
// uses two optimizations:
//
//   - Senders repeat their series in the same order, and new series get adjacent slots. So Find first tries the slot
//     after its previous result.
//   - The table already stores the hashes, so the index stores only a slot and one byte of its hash, in a hash table
//     with linear probing. That takes 6 to 10 bytes per series.
type Index struct {
	// tags and slots are parallel. A tag is 0 if its position is empty.
	tags  []uint8
	slots []int32
	count int
	next  int32
}

// Table is the table that an [Index] points into.
type Table interface {
	// HashAt returns the hash of the series in a slot, and reports whether Find may return the slot. It must accept free slots,
	// and the slot just past the end of the table.
	HashAt(slot int32) (hash uint64, used bool)
}

// indexSeed is random so that senders can't craft series that all need the same position. It never affects results.
var indexSeed = maphash.MakeSeed()

// home returns the position at which the search for a hash begins, and the hash's tag.
func (x *Index) home(hash uint64) (position int, tag uint8) {
	mixed := maphash.Comparable(indexSeed, hash)
	scaled, _ := bits.Mul64(mixed, uint64(len(x.tags)))
	return int(scaled), max(1, uint8(mixed))
}

func (x *Index) after(position int) int {
	if position == len(x.tags)-1 {
		return 0
	}
	return position + 1
}

// distance returns the number of steps from one position to another.
func (x *Index) distance(from, to int) int { return (to - from + len(x.tags)) % len(x.tags) }

func holds(t Table, slot int32, hash uint64) bool {
	found, used := t.HashAt(slot)
	return used && found == hash
}

// Len returns the number of series.
func (x *Index) Len() int { return x.count }

// Find returns a series' slot.
func (x *Index) Find(t Table, hash uint64) (slot int32, found bool) {
	slot = x.next
	if !holds(t, slot, hash) {
		position, found := x.search(t, hash)
		if !found {
			return 0, false
		}
		slot = x.slots[position]
	}
	x.next = slot + 1
	return slot, true
}

func (x *Index) search(t Table, hash uint64) (position int, found bool) {
	if x.count == 0 {
		return 0, false
	}
	position, tag := x.home(hash)
	for ; x.tags[position] != 0; position = x.after(position) {
		if x.tags[position] == tag && holds(t, x.slots[position], hash) {
			return position, true
		}
	}
	return 0, false
}

// Add adds the series in a slot. The series must be in the table already, but not in the index.
func (x *Index) Add(t Table, slot int32) {
	if x.count >= len(x.tags)/5*4 {
		x.grow(t)
	}
	x.insert(t, slot)
	x.count++
}

func (x *Index) insert(t Table, slot int32) {
	hash, _ := t.HashAt(slot)
	position, tag := x.home(hash)
	for x.tags[position] != 0 {
		position = x.after(position)
	}
	x.tags[position] = tag
	x.slots[position] = slot
}

func (x *Index) grow(t Table) {
	tags, slots := x.tags, x.slots
	size := max(8, len(tags)+len(tags)/2)
	x.tags = make([]uint8, size)
	x.slots = make([]int32, size)
	for position, tag := range tags {
		if tag != 0 {
			x.insert(t, slots[position])
		}
	}
}

// Remove removes the series in a slot. Call it before you remove the series from the table.
func (x *Index) Remove(t Table, slot int32) {
	hash, _ := t.HashAt(slot)
	gap, found := x.search(t, hash)
	if !found {
		return
	}
	// A search stops at an empty position, so move each later series into the gap if its search would pass the gap.
	for position := x.after(gap); x.tags[position] != 0; position = x.after(position) {
		later, _ := t.HashAt(x.slots[position])
		home, _ := x.home(later)
		if x.distance(home, position) >= x.distance(gap, position) {
			x.tags[gap] = x.tags[position]
			x.slots[gap] = x.slots[position]
			gap = position
		}
	}
	x.tags[gap] = 0
	x.count--
}
