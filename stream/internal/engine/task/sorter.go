package task

import (
	"math"

	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// sorter is a priority queue of records. It knows its earliest record (by turn), which runs next, and its oldest record
// (by offset), whose offset gets committed. Records that don't fit into memory are spilled in blocks, see spill.go.
//
// Records mostly arrive in sorted batches, one writer at a time. So the sorter packs consecutive entries into chains,
// in which the keys ascend, and merges the chains. The times 10 20 30 15 25 form two chains, and only 10 and 15 are
// unpacked and in the heap. Adding to a chain takes one comparison and no allocation, however many records wait.
//
// After an error the sorter has lost records, and must be discarded.
type sorter struct {
	// The head of the earliest chain is never a block, because spillIfFull keeps that head in memory, and
	// removeEarliest loads any block that reaches the top.
	chains chainHeap
	// last is the chain that was extended last, or nil if it has left the sorter. lastKey is the key at its end.
	last    *chain
	lastKey checkpoint.SortKey
	// bytes is the memory of all chains, including the parts of their buffers that are unused or already processed.
	bytes int
	// leastBytes is the lowest value of bytes since the last merge; see spillIfFull.
	leastBytes int
	memory     sortMemory
	// scratch is the buffer that pack reuses.
	scratch []byte
}

func (s *sorter) isEmpty() bool { return len(s.chains) == 0 }

// earliest returns the record with the least key. The sorter must not be empty. The entry and its bytes are valid only
// until the next call of add or removeEarliest, which may reuse their memory.
func (s *sorter) earliest() *entry { return &s.chains[0].head }

// earliestTime returns the time of the earliest record, or math.MaxInt64 if the sorter is empty.
func (s *sorter) earliestTime() int64 {
	if s.isEmpty() {
		return math.MaxInt64
	}
	return s.earliest().key.Turn.Time
}

// oldest describes the record with the least offset. It returns false if the sorter is empty.
func (s *sorter) oldest() (*restartPoint, bool) {
	if s.isEmpty() {
		return nil, false
	}
	return s.chains[0].oldestInSubtree, true
}

// add copies a record's entry into the sorter. Records must be added in offset order.
func (s *sorter) add(e *entry) error {
	if err := s.push(e); err != nil {
		return err
	}
	return s.spillIfFull()
}

func (s *sorter) removeEarliest() error {
	if err := s.pop(); err != nil {
		return err
	}
	for !s.isEmpty() && s.earliest().isBlock {
		if err := s.loadEarliest(); err != nil {
			return err
		}
	}
	return nil
}

// push appends an entry to the last chain, or begins a new chain with it. e.oldest must not be older than that of the
// previous entry.
//
// A new chain gets the smallest buffer that fits, because disordered input forms many short chains. Each time that
// sorted input fills a buffer, the next one is twice as large, up to the size of a block.
func (s *sorter) push(e *entry) error {
	packed := s.pack(e)
	room := roomFor(packed)
	ascends := s.last != nil && e.key.Compare(&s.lastKey) > 0
	s.lastKey = e.key
	if ascends && len(s.last.packed)+room <= cap(s.last.packed) {
		s.last.extend(packed, e.isAnnounced)
		return nil
	}
	if ascends {
		room = max(room, min(2*cap(s.last.packed), s.memory.blockBytes()))
	}
	s.last = newChain(room)
	s.last.extend(packed, e.isAnnounced)
	return s.insert(s.last)
}

// pack returns an entry's packed form, which is valid until the next call.
func (s *sorter) pack(e *entry) []byte {
	packed := e.pack(s.scratch[:0])
	if len(packed) <= s.memory.blockBytes() { // don't keep the memory of a huge record
		s.scratch = packed
	}
	return packed
}

// insert adds a new chain, which must have an entry.
func (s *sorter) insert(c *chain) error {
	if err := c.advance(); err != nil {
		return err
	}
	s.chains.push(c)
	s.bytes += c.size()
	return nil
}

// pop removes the earliest entry.
func (s *sorter) pop() error {
	c := s.chains[0]
	if c.hasMore() {
		if err := c.advance(); err != nil {
			return err
		}
		s.chains.siftDown(0)
		return nil
	}
	s.chains.removeTop()
	s.bytes -= c.size()
	s.leastBytes = min(s.leastBytes, s.bytes)
	if c == s.last {
		s.last = nil
	}
	c.release()
	return nil
}
