package rowtable

import "hash/maphash"

// slot is an index entry that locates a row. A zero slot is free.
//
//	| key hash (27 bits) | low bits of segment number (22) | offset in segment (15) |
//
// Because the slot includes the hash, the index can grow without reading any keys.
type slot uint64

const (
	offsetBits  = 15
	segmentBits = 22
	segmentMask = 1<<segmentBits - 1
	hashShift   = offsetBits + segmentBits
)

// MaxBytes is the table size up to which slots are guaranteed to be able to address every row.
const MaxBytes = 1 << 30

// hashOf returns a hash that fits into a slot and is not zero.
func hashOf(key []byte) uint32 { return max(1, uint32(maphash.Bytes(seed, key)>>hashShift)) }

func newSlot(hash uint32, segment uint64, offset int) slot {
	return slot(hash)<<hashShift | slot(segment&segmentMask)<<offsetBits | slot(offset)
}

func (s slot) hash() uint32 { return uint32(s >> hashShift) }
func (s slot) offset() int  { return int(s & (1<<offsetBits - 1)) }

// segment returns the index of the slot's segment in Table.segments, given the number of the first segment.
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

// search probes from hash's home position, and returns the position of the first slot equal to s. Such a slot must
// exist.
func (x *index) search(hash uint32, s slot) int {
	i, mask := int(hash), len(x.slots)-1
	for x.slots[i&mask] != s {
		i++
	}
	return i & mask
}

// remove frees the slot at position gap. Probing stops at a free slot, so later slots are shifted back to close the
// gap.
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
