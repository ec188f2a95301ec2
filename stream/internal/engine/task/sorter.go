package task

import (
	"container/heap"
	"math"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// sorter is a priority queue of records. It knows its earliest record (by turn), which runs next, and its oldest record
// (by offset), whose offset gets committed. Records that don't fit into memory are spilled in blocks, see spill.go.
//
// Records mostly arrive in sorted batches, one writer at a time. So the sorter links consecutive entries into chains,
// in which both keys and offsets ascend, and merges the chains. The times 10 20 30 15 25 form two chains, and only 10
// and 15 are in the heaps. Adding to a chain takes one comparison, however many records wait.
//
// After an error the sorter has lost records, and must be discarded.
type sorter struct {
	// byTurn and byOffset are heaps of each chain's first entry. The top of byTurn is never a block, because
	// spillIfFull keeps the earlier half in memory, and removeEarliest loads any block that reaches the top.
	byTurn   turnHeap
	byOffset offsetHeap
	// last is the entry that was pushed last, or nil if it has left the sorter.
	last *entry
	// count is the number of entries, and bytes the sum of their sizes.
	count  int
	bytes  int
	memory sortMemory
}

// entry is a copy of a record, or stands for a block of spilled entries.
type entry struct {
	// key is the record's sort key, or the least key in the block.
	key checkpoint.SortKey
	// oldest describes the record, or the block's record with the least offset.
	oldest restartPoint
	// record is an array so that it can be passed on as a batch without an allocation.
	record [1]plan.Record
	// header saves an allocation for a record with one header, which is usually a repartition topic's stamp.
	header [1]plan.Header
	origin plan.Origin
	// isAnnounced is set once the prefetcher has seen the record.
	isAnnounced bool

	isBlock bool
	blockID int64 // from Spill.Put

	size        int    // approximate bytes of memory
	offsetIndex int    // in sorter.byOffset, for the first entry of a chain
	next        *entry // in the chain, or nil
}

// restartPoint is what a checkpoint needs to know about the oldest waiting record.
type restartPoint struct {
	offset int64
	// time is the time of the record's turn, and before is the partition's time before the record. Only [sortingInput]
	// uses them.
	time   int64
	before watermark.Input
}

// entryOverhead is roughly the memory that an entry needs apart from its payload and path.
const entryOverhead = 304

func newEntry(r *plan.Record, key checkpoint.SortKey, origin plan.Origin, oldest restartPoint) *entry {
	e := &entry{
		key:    key,
		oldest: oldest,
		origin: origin,
		size:   payloadSize(r) + len(key.Turn.Path) + entryOverhead,
	}
	e.record[0] = cloneRecord(r, e.header[:0])
	return e
}

// canFollow reports whether e can come after another entry in a chain.
func (e *entry) canFollow(previous *entry) bool {
	return e.oldest.offset > previous.oldest.offset && e.key.Compare(&previous.key) > 0
}

func (s *sorter) isEmpty() bool { return len(s.byTurn) == 0 }

// earliest returns the record with the least key. The sorter must not be empty.
func (s *sorter) earliest() *entry { return s.byTurn[0] }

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
	return &s.byOffset[0].oldest, true
}

func (s *sorter) add(e *entry) error {
	s.push(e)
	return s.spillIfFull()
}

func (s *sorter) removeEarliest() error {
	s.pop()
	for !s.isEmpty() && s.earliest().isBlock {
		if err := s.loadBlock(s.pop()); err != nil {
			return err
		}
	}
	return nil
}

func (s *sorter) push(e *entry) {
	if s.last != nil && e.canFollow(s.last) {
		s.last.next = e
	} else {
		heap.Push(&s.byTurn, e)
		heap.Push(&s.byOffset, e)
	}
	s.last = e
	s.count++
	s.bytes += e.size
}

func (s *sorter) pop() *entry {
	e := s.earliest()
	if next := e.next; next != nil {
		e.next = nil
		next.offsetIndex = e.offsetIndex
		s.byTurn[0] = next
		s.byOffset[next.offsetIndex] = next
		heap.Fix(&s.byTurn, 0)
		heap.Fix(&s.byOffset, next.offsetIndex)
	} else {
		heap.Pop(&s.byTurn)
		heap.Remove(&s.byOffset, e.offsetIndex)
	}
	if e == s.last {
		s.last = nil
	}
	s.count--
	s.bytes -= e.size
	return e
}

// turnHeap and offsetHeap implement heap.Interface.
type (
	turnHeap   []*entry
	offsetHeap []*entry
)

func (h turnHeap) Len() int           { return len(h) }
func (h turnHeap) Less(i, j int) bool { return h[i].key.Compare(&h[j].key) < 0 }
func (h turnHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *turnHeap) Push(e any)        { *h = append(*h, e.(*entry)) }

func (h *turnHeap) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return e
}

func (h offsetHeap) Len() int           { return len(h) }
func (h offsetHeap) Less(i, j int) bool { return h[i].oldest.offset < h[j].oldest.offset }
func (h *offsetHeap) Pop() any          { return (*turnHeap)(h).Pop() }

func (h offsetHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].offsetIndex = i
	h[j].offsetIndex = j
}

func (h *offsetHeap) Push(e any) {
	e.(*entry).offsetIndex = len(*h)
	*h = append(*h, e.(*entry))
}
