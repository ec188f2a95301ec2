package window

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/minheap"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/timers"
)

// This file manages the pieces (partial merges) of a [slicedAggregation]. They live in its index store, and are
// cached in memory as space allows:
//
//	| 'p' | first (8) | key, escaped (n) | last (8) | serial (8) |  ->  row of the piece
//	| 'e' | the same                                             |  ->  empty
//	| 'c' | key (n) |                                               ->  | last (8) | row of the current piece |
//	| 's' |                                                         ->  | next serial (8) | start (8) | key (n) |
//
// The 's' row records the window and key of the most recent result. Only sliding windows use the 'c' and 'e' rows: a
// 'c' row holds a key's latest total, and an 'e' row schedules its cleanup. See [currentPieces].
const (
	pieceRow    = 'p'
	endRow      = 'e'
	currentRow  = 'c'
	positionRow = 's'
)

// piece is a partial aggregate for one key. It contributes to every window whose start is in [first, last].
type piece struct {
	first int64
	key   string
	last  int64
	// serial distinguishes otherwise identical pieces, so that a piece can be written without reading first.
	serial uint64
	// row is the encoded aggregate, in the same format as a slice. It is immutable, and is empty for a null aggregate.
	// See also [failedRow].
	row []byte
	// storedAt is the window start under which the piece is stored, or notStored. For an unstored piece, pending is its
	// index in pieceQueue.pending.
	storedAt int64
	pending  int
}

const (
	notStored = -1
	// pieceBytes is roughly the memory of a piece without its key and row.
	pieceBytes = 112
)

func (p *piece) Before(other *piece) bool { return p.compare(other) < 0 }

func (p *piece) compare(other *piece) int {
	if p.first != other.first {
		return cmp.Compare(p.first, other.first)
	}
	if order := strings.Compare(p.key, other.key); order != 0 {
		return order
	}
	return cmp.Or(cmp.Compare(p.last, other.last), cmp.Compare(p.serial, other.serial))
}

func (p *piece) weight() int { return pieceBytes + len(p.key) + len(p.row) }

// parsePiece is the inverse of [pieceQueue.rowKey].
func parsePiece(rowKey []byte) (*piece, error) {
	if end := len(rowKey) - 8; end > 1 {
		first, rest, _ := statekey.SplitWindowKey(rowKey[1:end])
		if key, last, ok := statekey.SplitVersionKey(nil, rest); ok {
			return &piece{first: first, key: string(key), last: last, serial: binary.BigEndian.Uint64(rowKey[end:]), storedAt: first}, nil
		}
	}
	return nil, plan.ErrRowLayout
}

// pieceQueue is a priority queue of pieces, ordered by first window and then by key. Pieces before the horizon are
// kept in memory, and are written to the store only if they are still queued at a commit. The rest exist only in the
// store.
type pieceQueue struct {
	i     *run.Instance
	store plan.Store
	tag   byte
	// heap holds the pieces before horizon, or all pieces if horizon is nil. It is refilled as soon as it runs empty.
	// pending lists the pieces in heap that haven't been stored yet.
	heap         minheap.Heap[*piece]
	horizon      *piece
	pending      []*piece
	bytes, limit int
	keyBuf       []byte
}

// rowKey returns p's store key, using first in place of p.first. The result is valid until the next call.
func (q *pieceQueue) rowKey(p *piece, first int64) []byte {
	q.keyBuf = statekey.VersionKey(statekey.WindowKey(append(q.keyBuf[:0], q.tag), first, nil), []byte(p.key), p.last)
	q.keyBuf = binary.BigEndian.AppendUint64(q.keyBuf, p.serial)
	return q.keyBuf
}

// head returns the first piece, or nil.
func (q *pieceQueue) head() *piece {
	if len(q.heap) == 0 {
		return nil
	}
	return q.heap[0]
}

// push adds a piece. If the piece is already stored, its row keeps its previous key for as long as the piece stays in
// memory.
func (q *pieceQueue) push(p *piece) error {
	if q.horizon != nil && !p.Before(q.horizon) {
		return q.write(p)
	}
	q.heap.Push(p)
	if p.storedAt == notStored {
		p.pending = len(q.pending)
		q.pending = append(q.pending, p)
	}
	q.bytes += p.weight()
	if q.bytes > q.limit && len(q.heap) > 1 {
		return q.spill()
	}
	return nil
}

// pop removes the first piece. The caller must push it again or discard it.
func (q *pieceQueue) pop() (*piece, error) {
	p := q.heap.Pop()
	q.bytes -= p.weight()
	if p.storedAt == notStored {
		last := len(q.pending) - 1
		moved := q.pending[last]
		q.pending[p.pending] = moved
		moved.pending = p.pending
		q.pending[last] = nil
		q.pending = q.pending[:last]
	}
	if len(q.heap) == 0 && q.horizon != nil {
		return p, q.load(q.horizon)
	}
	return p, nil
}

// discard deletes the row of a piece, if it has one.
func (q *pieceQueue) discard(p *piece) error {
	if p.storedAt == notStored {
		return nil
	}
	key := q.rowKey(p, p.storedAt)
	p.storedAt = notStored
	return q.store.Delete(key, q.i.Ctx.WallTime())
}

// write ensures that p is stored under its current first window.
func (q *pieceQueue) write(p *piece) error {
	if p.storedAt == p.first {
		return nil
	}
	if err := q.discard(p); err != nil {
		return err
	}
	p.storedAt = p.first
	q.i.Ctx.Changed()
	return q.store.Put(q.rowKey(p, p.first), run.NotNil(p.row), q.i.Ctx.WallTime())
}

func (q *pieceQueue) flush() error {
	for _, p := range q.pending {
		if err := q.write(p); err != nil {
			return err
		}
	}
	clear(q.pending)
	q.pending = q.pending[:0]
	return nil
}

// spill lowers the horizon to evict half of the pieces from memory.
func (q *pieceQueue) spill() error {
	slices.SortFunc(q.heap, (*piece).compare) // sorting preserves the heap property
	keep := len(q.heap) / 2
	for _, p := range q.heap[keep:] {
		if err := q.write(p); err != nil {
			return err
		}
		q.bytes -= p.weight()
	}
	q.horizon = q.heap[keep]
	q.heap = slices.Delete(q.heap, keep, len(q.heap))
	q.pending = slices.DeleteFunc(q.pending, func(p *piece) bool { return p.storedAt != notStored })
	for at, p := range q.pending {
		p.pending = at
	}
	return nil
}

// load refills an empty heap from the store, starting at the given piece, until half of the memory limit is used.
func (q *pieceQueue) load(from *piece) error {
	q.horizon = nil
	return q.scan(q.rowKey(from, from.first), []byte{q.tag + 1}, func(p *piece) bool {
		if len(q.heap) > 0 && q.bytes > q.limit/2 {
			q.horizon = p
			return false
		}
		q.heap = append(q.heap, p)
		q.bytes += p.weight()
		return true
	})
}

func (q *pieceQueue) scan(from, to []byte, f func(*piece) bool) error {
	var failed error
	err := q.store.Scan(from, to, false, func(key, row []byte) bool {
		var p *piece
		if p, failed = parsePiece(key); failed != nil {
			return false
		}
		p.row = slices.Clone(row)
		return f(p)
	})
	return cmp.Or(err, failed)
}

// currentPieces holds one piece per key: the total of the key's most recent sliding window. This piece can't go into
// the queue, because the start of the next window isn't known yet.
type currentPieces struct {
	// ends schedules the removal of pieces that no later total will replace. Each such piece has an entry just after its
	// last window.
	ends pieceQueue
	// known caches pieces by key, with nil for a key that has none. complete is set if known covers every key in the
	// store. changed lists the keys to write, and isChanged maps each of them to whether it already has a stored row.
	known        map[string]*piece
	complete     bool
	changed      []string
	isChanged    map[string]bool
	bytes, limit int
}

func currentKey(key string) []byte { return append([]byte{currentRow}, key...) }

func (c *currentPieces) open() (err error) {
	c.known = map[string]*piece{}
	c.isChanged = map[string]bool{}
	if err := c.ends.load(&piece{}); err != nil {
		return err
	}
	c.complete, err = run.IsEmpty(c.ends.store, []byte{currentRow}, []byte{currentRow + 1})
	return err
}

// get returns the piece of a key, or nil.
func (c *currentPieces) get(key string) (*piece, error) {
	if p, known := c.known[key]; known || c.complete {
		return p, nil
	}
	row, found, err := c.ends.store.Get(nil, currentKey(key))
	if err != nil || !found {
		return nil, err
	}
	if len(row) < 8 {
		return nil, plan.ErrRowLayout
	}
	return &piece{key: key, last: timers.NumberAt(row, 0), row: row[8:], storedAt: notStored}, nil
}

// replace replaces old, which get returned, with p. Either may be nil.
func (c *currentPieces) replace(key string, old, p *piece) error {
	if _, changed := c.isChanged[key]; !changed {
		c.changed = append(c.changed, key)
		c.isChanged[key] = old != nil
		c.bytes += pieceBytes + len(key)
	}
	if cached := c.known[key]; cached != nil {
		c.bytes -= cached.weight()
	}
	c.known[key] = p
	if p != nil {
		c.bytes += p.weight()
	}
	if c.bytes <= c.limit {
		return nil
	}
	err := c.write()
	c.known = map[string]*piece{}
	c.complete = false
	c.bytes = 0
	return err
}

func (c *currentPieces) write() (err error) {
	store, now := c.ends.store, c.ends.i.Ctx.WallTime()
	for _, key := range c.changed {
		c.bytes -= pieceBytes + len(key)
		if p := c.known[key]; p != nil {
			err = store.Put(currentKey(key), append(timers.AppendNumber(nil, p.last), p.row...), now)
		} else {
			delete(c.known, key)
			if c.isChanged[key] {
				err = store.Delete(currentKey(key), now)
			}
		}
		if err != nil {
			return err
		}
		delete(c.isChanged, key)
	}
	clear(c.changed)
	c.changed = c.changed[:0]
	return nil
}

// dropEnded removes up to n pieces whose last windows start before a time, and reports whether there may be more.
func (c *currentPieces) dropEnded(before int64, n int) (more bool, err error) {
	for ; c.ends.head() != nil && c.ends.head().first <= before; n-- {
		if n == 0 {
			return true, nil
		}
		end, err := c.ends.pop()
		if err = cmp.Or(err, c.ends.discard(end)); err != nil {
			return false, err
		}
		p, err := c.get(end.key)
		if p != nil && p.last < end.first {
			err = c.replace(end.key, p, nil)
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}
