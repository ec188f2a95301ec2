package task

import (
	"encoding/binary"

	"github.com/leatlog/leat/internal/plan/varint"
	"github.com/leatlog/leat/internal/sizeclass"
)

// chain is a buffer of packed entries, each after its length. Their keys ascend, and their oldest offsets never descend.
// So the head is enough to compare the chain with others, and the garbage collector has nothing to scan in the rest.
//
//	packed:  | processed | processed | head | waiting | waiting |  room  |
//	                                        ^ next
type chain struct {
	// head is the first waiting entry. Its bytes point into packed, whose capacity never changes.
	head   entry
	packed []byte
	next   int
	// announced is the position in packed up to which the prefetcher has seen the records.
	announced int
	// oldestInSubtree belongs to the [chainHeap].
	oldestInSubtree *restartPoint
}

// chainOverhead is roughly the memory that a chain needs apart from its buffer.
const chainOverhead = 352

// spareChains pools the chains that have been processed, so that a busy sorter makes no garbage and an idle one holds
// no memory.
var spareChains sizeclass.Pool[chain]

// newChain returns an empty chain with room for at least this many bytes, and less than twice as many.
func newChain(room int) *chain {
	if c, found := spareChains.Get(room); found {
		return c
	}
	return &chain{packed: make([]byte, 0, sizeclass.Capacity(room))}
}

// release lets any sorter reuse the chain.
func (c *chain) release() {
	c.packed = c.packed[:0]
	c.next = 0
	c.announced = 0
	c.oldestInSubtree = nil
	spareChains.Put(c, cap(c.packed))
}

// size returns the chain's memory in bytes.
func (c *chain) size() int { return cap(c.packed) + chainOverhead }

// roomFor returns the most bytes that a packed entry can take in a chain.
func roomFor(entry []byte) int { return binary.MaxVarintLen32 + len(entry) }

// extend appends a packed entry, for which the chain must have room.
func (c *chain) extend(entry []byte, isAnnounced bool) {
	followsAnnounced := c.announced == len(c.packed)
	c.packed = varint.AppendField(c.packed, entry)
	if isAnnounced && followsAnnounced {
		c.announced = len(c.packed)
	}
}

// hasMore reports whether an entry follows the head.
func (c *chain) hasMore() bool { return c.next < len(c.packed) }

// advance replaces the head with the next entry.
func (c *chain) advance() error {
	in := varint.Reader{Rest: c.packed[c.next:]}
	entry := in.Field() // nil after a failure, which unpack reports
	c.next = len(c.packed) - len(in.Rest)
	return c.head.unpack(entry)
}

// chainHeap is a binary heap with the earliest head on top.
//
// Each chain also points to the oldest restart point among its own head and all heads below it, so the top knows the
// sorter's oldest record. A change to the heap affects only the chains on one path from the top. Scanning the chains
// instead would be too slow: disordered input forms thousands of them, and the merge may ask before every record.
type chainHeap []*chain

func (h *chainHeap) push(c *chain) {
	*h = append(*h, c)
	h.siftUp(len(*h) - 1)
}

func (h *chainHeap) removeTop() {
	end := len(*h) - 1
	last := (*h)[end]
	(*h)[end] = nil
	*h = (*h)[:end]
	if end > 0 {
		h.siftUp(parentOf(end)) // moves nothing, but makes the last chain's ancestors forget it
		(*h)[0] = last
		h.siftDown(0)
	}
}

// siftUp moves a chain up to its place, and updates oldestInSubtree all the way to the top.
func (h chainHeap) siftUp(i int) {
	for ; i > 0; i = parentOf(i) {
		h.swapIfEarlier(i)
		h.updateOldest(i)
	}
	h.updateOldest(0)
}

// siftDown moves a chain down to its place, and updates oldestInSubtree on the way back.
func (h chainHeap) siftDown(i int) {
	child := firstChildOf(i)
	if child+1 < len(h) && h.isEarlier(child+1, child) {
		child++
	}
	if child < len(h) && h.swapIfEarlier(child) {
		h.siftDown(child)
	}
	h.updateOldest(i)
}

// swapIfEarlier swaps a chain with its parent if they are out of order, and reports whether they were.
func (h chainHeap) swapIfEarlier(child int) bool {
	parent := parentOf(child)
	if !h.isEarlier(child, parent) {
		return false
	}
	h[child], h[parent] = h[parent], h[child]
	return true
}

// updateOldest computes a chain's oldestInSubtree from those of its children.
func (h chainHeap) updateOldest(i int) {
	oldest := &h[i].head.oldest
	first := firstChildOf(i)
	for child := first; child < min(first+2, len(h)); child++ {
		if below := h[child].oldestInSubtree; below.offset < oldest.offset {
			oldest = below
		}
	}
	h[i].oldestInSubtree = oldest
}

func (h chainHeap) isEarlier(i, j int) bool { return h[i].head.key.Compare(&h[j].head.key) < 0 }

func parentOf(i int) int { return (i - 1) / 2 }

func firstChildOf(i int) int { return 2*i + 1 }
