package task

import (
	"cmp"
	"container/heap"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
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

// first is before the turn of every record.
var first = turn{Turn: plan.Turn{Time: math.MinInt64}}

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
// before anything else is read from its partition. It still waits for the other sources, because a deploy may have added a table.
//
// If one writer is far ahead, more records wait than fit into memory. The sorter then spills the later half, see spill.go.
type sorter struct {
	// heap has the entries by their turns, and its first one is always a record. ages has the same entries by their oldest offsets.
	heap  byTurn
	ages  byAge
	bytes int
	room  *room
	// released is the turn of the last released record, or first if no record waits.
	released turn
	// reread is the offset up to which an earlier run has read. The watermarks are known that far, so nothing can be
	// released until the task is there again.
	reread int64
	// overdue is set if the next record of the queue is overdue.
	overdue bool
}

// waiting is an entry of a sorter: the copy of a record, or a block of spilled entries. A block has the turn of its first record.
type waiting struct {
	turn
	// origin is that of the stamp of a record in an input topic, which does not carry it.
	origin plan.Origin
	// block is where the block is in the spill, or noBlock.
	block  int64
	record [1]plan.Record
	oldest age
	size   int
	index  int // in sorter.ages
}

const noBlock = -1

// age describes the record of an entry that has the least offset: the time of its turn, and that of its input partition in front of it.
type age struct {
	offset, time int64
	before       watermark.Input
}

// waitingOverhead is roughly the memory of an entry without its bytes.
const waitingOverhead = 304

func newSorter(r *room, released turn, reread int64) *sorter {
	return &sorter{room: r, released: released, reread: reread}
}

// oldest returns the offset of the oldest record that waits, or the greatest number.
func (s *sorter) oldest() int64 {
	if len(s.ages) > 0 {
		return s.ages[0].oldest.offset
	}
	return math.MaxInt64
}

// earliest returns the least time of the records that wait, or the greatest number.
func (s *sorter) earliest() int64 {
	if len(s.heap) > 0 {
		return s.heap[0].Time
	}
	return math.MaxInt64
}

// passed reports whether it is too late for a turn to wait. The rows of a backfill and of a table that is loaded first have no time, but
// they wait like all others: two updates of one row can reach an operator through different tasks or topics, as in a join by a foreign key.
func (s *sorter) passed(p turn) bool { return p.compare(&s.released) <= 0 }

// take reads a record. It returns false if the record is overdue. The last two arguments matter only for an input topic.
func (s *sorter) take(r *plan.Record, p turn, origin plan.Origin, before watermark.Input) bool {
	if s.passed(p) {
		s.overdue = r.Offset >= s.reread // otherwise it is processed
		return !s.overdue
	}
	w := copyOf(r, p)
	w.origin, w.oldest = origin, age{r.Offset, p.Time, before}
	s.push(w)
	s.makeRoom()
	return true
}

// release removes the first record.
func (s *sorter) release() {
	s.released = s.pop().turn
	for len(s.heap) > 0 && s.heap[0].block != noBlock && s.room.err == nil {
		s.load(s.pop())
		s.makeRoom()
	}
}

func (s *sorter) push(w *waiting) {
	heap.Push(&s.heap, w)
	heap.Push(&s.ages, w)
	s.bytes += w.size
}

func (s *sorter) pop() *waiting {
	w := heap.Pop(&s.heap).(*waiting)
	heap.Remove(&s.ages, w.index)
	s.bytes -= w.size
	return w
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
	w := &waiting{turn: p, block: noBlock, size: size + len(p.Path) + waitingOverhead, record: [1]plan.Record{*r}}
	c := &w.record[0]
	c.Key, c.Value, c.Headers = own(r.Key), own(r.Value), slices.Clone(r.Headers)
	for i := range c.Headers {
		c.Headers[i].Value = own(c.Headers[i].Value)
	}
	return w
}

// byTurn and byAge implement heap.Interface.
type (
	byTurn []*waiting
	byAge  []*waiting
)

func (h byTurn) Len() int           { return len(h) }
func (h byTurn) Less(i, j int) bool { return h[i].compare(&h[j].turn) < 0 }
func (h byTurn) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *byTurn) Push(w any)        { *h = append(*h, w.(*waiting)) }

func (h *byTurn) Pop() any {
	end := len(*h) - 1
	w := (*h)[end]
	(*h)[end], *h = nil, (*h)[:end]
	return w
}

func (h byAge) Len() int           { return len(h) }
func (h byAge) Less(i, j int) bool { return h[i].oldest.offset < h[j].oldest.offset }
func (h *byAge) Pop() any          { return (*byTurn)(h).Pop() }

func (h byAge) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *byAge) Push(w any) {
	w.(*waiting).index = len(*h)
	*h = append(*h, w.(*waiting))
}
