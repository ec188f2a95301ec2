package rowtable

import "hash/maphash"

// slot locates a row. It is zero if it is free.
//
//	| hash of the key (27 bits) | low bits of the number of the segment (22) | offset in the segment (15) |
//
// The hash is enough to move a slot, so the index never reads keys when it grows.
type slot uint64

const (
	offsetBits  = 15
	segmentBits = 22
	segmentMask = 1<<segmentBits - 1
	hashShift   = offsetBits + segmentBits
)

// MaxBytes is the size up to which slots can address the rows of a table in any case.
const MaxBytes = 1 << 30

// hashOf returns a hash that fits into a slot and is not zero.
func hashOf(key []byte) uint32 { return max(1, uint32(maphash.Bytes(seed, key)>>hashShift)) }

func newSlot(hash uint32, segment uint64, offset int) slot {
	return slot(hash)<<hashShift | slot(segment&segmentMask)<<offsetBits | slot(offset)
}

func (s slot) hash() uint32 { return uint32(s >> hashShift) }
func (s slot) offset() int  { return int(s & (1<<offsetBits - 1)) }

// segment returns the position of the segment in a queue that begins with the number first.
func (s slot) segment(first uint64) uint64 { return (uint64(s>>offsetBits) - first) & segmentMask }

// index is a hash table of slots with linear probing. Its size is zero or a power of two.
type index struct {
	slots []slot
	count int
}

const minSlots = 16

// reserve makes room for one more slot.
func (x *index) reserve() {
	if x.count >= len(x.slots)/4*3 {
		x.resize(max(minSlots, 2*len(x.slots)))
	}
}

// shrink releases memory if most slots are free.
func (x *index) shrink() {
	if x.count == 0 {
		x.slots = nil
	} else if x.count < len(x.slots)/8 && len(x.slots) > minSlots {
		x.resize(len(x.slots) / 2)
	}
}

func (x *index) reset() {
	if x.count < len(x.slots)/16 {
		x.slots = nil
	}
	clear(x.slots)
	x.count = 0
}

func (x *index) resize(size int) {
	old := x.slots
	x.slots = make([]slot, size)
	for _, s := range old {
		if s != 0 {
			x.slots[x.search(s.hash(), 0)] = s
		}
	}
}

// search returns the position of the first slot that equals s, from the position of a hash on. It must exist.
func (x *index) search(hash uint32, s slot) int {
	i, mask := int(hash), len(x.slots)-1
	for x.slots[i&mask] != s {
		i++
	}
	return i & mask
}

// remove frees the slot at a position. A search stops at a free slot, so later slots move up to close the gap.
func (x *index) remove(gap int) {
	mask := len(x.slots) - 1
	for i := (gap + 1) & mask; x.slots[i] != 0; i = (i + 1) & mask {
		if (i-int(x.slots[i].hash()))&mask >= (i-gap)&mask {
			x.slots[gap] = x.slots[i]
			gap = i
		}
	}
	x.slots[gap] = 0
	x.count--
}
