package task

import (
	"cmp"
	"container/heap"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/watermark"
	"github.com/leatlog/leat/internal/mutant"
)

// turn orders the records of a queue: by their stamps, and then by their own offsets.
type turn struct {
	plan.Turn
	offset int64
}

func turnOf(r *plan.Record) turn { return turn{plan.StampOf(r).Turn, r.Offset} }

func (p *turn) compare(q *turn) int {
	if mutant.Is(mutant.BranchesByArrival) {
		p, q = new(*p), new(*q)
		p.Path, q.Path = "", ""
	}
	if order := p.Compare(&q.Turn); order != 0 {
		return order
	}
	return cmp.Compare(p.offset, q.offset)
}

// first is before the turn of every record, and last after it.
var (
	first = turn{Turn: plan.Turn{Time: math.MinInt64}}
	last  = turn{Turn: plan.Turn{Time: math.MaxInt64}}
)

// sorter has the records of a repartition topic, or of an [unsorted] input, that are read but wait for their turn.
//
// It needs no store. The task commits the offset of the oldest waiting record, and with it two more values: how far it had
// read, and the turn of the last record that it has released. Records are released in the order of their turns. So of the
// records that were read, exactly those up to that turn are processed, and the next run skips them:
//
//	offset   7    8    9    10   11
//	time     50   20   60   30   40        released up to time 30, read up to offset 11
//	         waits     waits     unread    the task commits offset 7, and skips 8 and 10 next time
//
// A record that arrives with an earlier turn would break that rule. It is overdue: it never enters the sorter, and runs
// before anything else is read.
//
// The same rule bounds the memory. If one writer is far ahead, the sorter forgets the later half of its records. When it has
// released the rest, the task reads the topic again from the oldest record that it forgot.
type sorter struct {
	heap waitingHeap
	// ring links the waiting records in the order of their offsets.
	ring         waiting
	bytes, limit int
	// released is the turn of the last released record, or first if no record waits.
	released turn
	// reread is the offset up to which the records were read before. The watermarks are known that far, so nothing can be
	// released until the task is there again.
	reread int64
	// overdue is set if the next record of the queue is overdue.
	overdue bool
	// The records from the turn ceiling on are forgotten, or ceiling is last. forgotten is the oldest of their offsets.
	ceiling   turn
	forgotten int64
	// beforeForgotten is place.before of that record.
	beforeForgotten watermark.Input
	// seeks is set until the owner has learned that it must read again, see [Task.Reread].
	seeks bool
}

// place has what a record of an input topic does not carry itself: the origin of its stamp, and the time of its partition in front of it.
type place struct {
	origin plan.Origin
	before watermark.Input
}

// waiting is a copy of a record.
type waiting struct {
	turn
	place
	record       [1]plan.Record
	size         int
	older, newer *waiting
}

// waitingOverhead is roughly the memory of a waiting record without its bytes.
const waitingOverhead = 304

func newSorter(limit int, released turn, reread int64) *sorter {
	s := &sorter{limit: limit, released: released, reread: reread, ceiling: last, forgotten: math.MaxInt64}
	s.ring.older, s.ring.newer, s.ring.offset = &s.ring, &s.ring, math.MaxInt64
	return s
}

// oldest returns the offset of the oldest record that waits or is forgotten, or the greatest number.
func (s *sorter) oldest() int64 { return min(s.ring.newer.offset, s.forgotten) }

// earliest returns the least time of the records that wait or are forgotten, or the greatest number.
func (s *sorter) earliest() int64 {
	if len(s.heap) > 0 {
		return s.heap[0].Time
	}
	return s.ceiling.Time
}

// passed reports whether it is too late for a turn to wait. A table that is loaded first can be large, and has no turn to wait for.
func (s *sorter) passed(p turn) bool { return p.Time == plan.NoTime || p.compare(&s.released) <= 0 }

// take reads a record. It returns false if the record is overdue.
func (s *sorter) take(r *plan.Record, p turn, at place) bool {
	switch {
	case s.passed(p):
		s.overdue = r.Offset >= s.reread // otherwise it is processed
	case p.compare(&s.ceiling) >= 0: // it is newer than those that are forgotten already
	default:
		w := copyOf(r, p)
		w.place, w.older, w.newer = at, s.ring.older, &s.ring
		w.older.newer, s.ring.older = w, w
		heap.Push(&s.heap, w)
		if s.bytes += w.size; s.limit > 0 && s.bytes > s.limit && len(s.heap) > 1 {
			s.forgetHalf()
		}
	}
	return !s.overdue
}

// release removes the first record.
func (s *sorter) release() {
	w := heap.Pop(&s.heap).(*waiting)
	s.unlink(w)
	s.released = w.turn
}

func (s *sorter) unlink(w *waiting) {
	w.older.newer, w.newer.older = w.newer, w.older
	s.bytes -= w.size
}

func (s *sorter) forgetHalf() {
	slices.SortFunc(s.heap, func(a, b *waiting) int { return a.compare(&b.turn) }) // a sorted list is a heap
	half := len(s.heap) / 2
	s.ceiling = s.heap[half].turn
	for _, w := range s.heap[half:] {
		if w.offset < s.forgotten && (!mutant.Is(mutant.SorterForgetsOneMore) || w == s.heap[half]) {
			s.forgotten, s.beforeForgotten = w.offset, w.before
		}
		s.unlink(w)
	}
	s.heap = slices.Delete(s.heap, half, len(s.heap))
}

func copyOf(r *plan.Record, p turn) *waiting {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Value)
	}
	bytes := make([]byte, 0, size)
	own := func(b []byte) []byte {
		if b == nil {
			return nil
		}
		bytes = append(bytes, b...)
		return slices.Clip(bytes[len(bytes)-len(b):])
	}
	w := &waiting{turn: p, size: size + len(p.Path) + waitingOverhead, record: [1]plan.Record{*r}}
	c := &w.record[0]
	c.Key, c.Value, c.Headers = own(r.Key), own(r.Value), slices.Clone(r.Headers)
	for i := range c.Headers {
		c.Headers[i].Value = own(c.Headers[i].Value)
	}
	return w
}

// waitingHeap implements heap.Interface.
type waitingHeap []*waiting

func (h waitingHeap) Len() int           { return len(h) }
func (h waitingHeap) Less(i, j int) bool { return h[i].compare(&h[j].turn) < 0 }
func (h waitingHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *waitingHeap) Push(w any)        { *h = append(*h, w.(*waiting)) }

func (h *waitingHeap) Pop() any {
	end := len(*h) - 1
	w := (*h)[end]
	(*h)[end], *h = nil, (*h)[:end]
	return w
}
