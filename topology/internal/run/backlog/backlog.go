package backlog

import (
	"bytes"
	"container/list"
	"encoding/binary"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// Backlog holds records that are waiting for their calls, in one queue per key. The number of records is limited, so
// the queues fit in memory. A flush moves the records' contents to the store, so that their offsets can be committed.
// Records that complete before the flush are never written.
type Backlog[K, V any] struct {
	In        *run.Inlet
	spec      run.Input[K, V]
	storeName string
	store     plan.Store
	// All lists every *Waiter in arrival order. Waiters that aren't stored yet are at the end.
	All list.List
	// Queues indexes the waiters by encoded key. Records with a null key aren't in any queue.
	Queues   map[string]waitQueue
	sequence uint64 // the number that the next record will get
	// memory is the size in bytes of the rows that haven't been stored yet, and share is the limit for that size.
	memory, share int
	buf, keyBuf   []byte
	parsed        Row
	// watermark and firm are the input's watermark and firm watermark.
	watermark, firm int64
}

// Waiter is a record in a backlog.
type Waiter struct {
	Arrival
	// firm is the firm watermark at the record's arrival. It isn't stored, so it is plan.NoTime after a restart.
	firm     int64
	sequence uint64
	keyed    bool
	Raw      string // the bytes of the key
	// row is the encoded record, or nil once it has been written to the store.
	row     []byte
	element *list.Element
	// Behind is the next record with the same key, or nil.
	Behind *Waiter
}

// Before reports whether a record has arrived before another one.
func (w *Waiter) Before(other *Waiter) bool { return w.sequence < other.sequence }

type waitQueue struct{ First, last *Waiter }

// New returns the backlog in the store of a node. The operator must call Open and Flush.
func New[K, V any](i *run.Instance, n *graph.Node, spec run.Input[K, V]) *Backlog[K, V] {
	return &Backlog[K, V]{
		In: run.NewInlet(i, n, run.Erase(spec)), spec: spec,
		storeName: n.Store.Name, store: i.Ctx.Store(n.Store.Name),
		Queues: map[string]waitQueue{}, share: i.CacheShare(), watermark: plan.NoTime, firm: plan.NoTime,
	}
}

func (b *Backlog[K, V]) broken(err error) error { return run.Broken(b.In.I, b.In.Operator, err) }

// Add adds a record. It returns a [run.RecordError] if the store cannot keep it.
func (b *Backlog[K, V]) Add(r *run.Record[K, V]) (w *Waiter, err error) {
	b.buf, err = AppendRow(b.buf[:0], b.storeName, b.In, &b.spec, r, b.watermark)
	if err != nil {
		return nil, err
	}
	parsed, err := ParseRow(b.buf)
	if err != nil {
		return nil, b.broken(err)
	}
	w = b.enqueue(b.sequence, &parsed)
	b.sequence++
	w.row = bytes.Clone(b.buf)
	b.memory += len(w.row)
	if b.memory > b.share {
		return w, b.Flush()
	}
	return w, nil
}

func (b *Backlog[K, V]) enqueue(sequence uint64, r *Row) *Waiter {
	w := &Waiter{Arrival: r.Arrival, firm: b.firm, sequence: sequence, keyed: r.Record.Key != nil, Raw: string(r.Record.Key)}
	w.element = b.All.PushBack(w)
	if !w.keyed {
		return w
	}
	first := w
	if q, found := b.Queues[w.Raw]; found {
		first = q.First
		q.last.Behind = w
	}
	b.Queues[w.Raw] = waitQueue{first, w}
	return w
}

// Follow implements [run.Timed].
func (b *Backlog[K, V]) Follow(watermark int64) {
	b.watermark = watermark
	b.firm = b.In.I.Time.Firm()
}

// Hold implements [run.Timed]. The watermarks stay where they were when the oldest record arrived.
func (b *Backlog[K, V]) Hold(w plan.Watermark) plan.Watermark {
	if oldest := b.All.Front(); oldest != nil {
		waiter := oldest.Value.(*Waiter)
		b.In.I.Time.HoldFirm(waiter.firm)
		return plan.Watermark{Time: min(w.Time, waiter.watermark), Busy: true}
	}
	return w
}

// IsFirst reports whether w is first in line for its key.
func (b *Backlog[K, V]) IsFirst(w *Waiter) bool { return !w.keyed || b.Queues[w.Raw].First == w }

// Read sets r to a copy of a waiting record.
func (b *Backlog[K, V]) Read(w *Waiter, r *run.Record[K, V]) (err error) {
	row := w.row
	if row == nil {
		if row, _, err = b.store.Get(nil, b.rowKey(w.sequence)); err != nil {
			return b.broken(err)
		}
	}
	b.parsed, err = ParseRow(row)
	if err != nil {
		return b.broken(err)
	}
	return b.broken(run.DecodeInto(r, b.spec.Key, b.spec.Value, &b.parsed.Record))
}

// Remove removes a record, which must be first in line for its key.
func (b *Backlog[K, V]) Remove(w *Waiter) error {
	b.In.I.Ctx.Changed()
	b.All.Remove(w.element)
	if w.Behind != nil {
		b.Queues[w.Raw] = waitQueue{w.Behind, b.Queues[w.Raw].last}
	} else if w.keyed {
		delete(b.Queues, w.Raw)
	}
	if w.row != nil {
		b.memory -= len(w.row)
		return nil
	}
	return b.broken(b.store.Delete(b.rowKey(w.sequence), b.In.I.Ctx.WallTime()))
}

func (b *Backlog[K, V]) rowKey(sequence uint64) []byte {
	b.keyBuf = binary.BigEndian.AppendUint64(b.keyBuf[:0], sequence)
	return b.keyBuf
}

// Flush moves the rows in memory to the store.
func (b *Backlog[K, V]) Flush() error {
	for e := b.All.Back(); e != nil && e.Value.(*Waiter).row != nil; e = e.Prev() {
		w := e.Value.(*Waiter)
		if err := b.store.Put(b.rowKey(w.sequence), w.row, b.In.I.Ctx.WallTime()); err != nil {
			return b.broken(err)
		}
		w.row = nil
	}
	b.memory = 0
	return nil
}

// sequenceBits is the number of low bits in a sequence number that count records. A task starts numbering at its
// commit count shifted left by this many bits, so it doesn't reuse numbers after a restart.
const sequenceBits = 24

// Open reads the waiting records.
func (b *Backlog[K, V]) Open() error {
	// Sequence numbers must not be reused, even after their rows are deleted. See [RowOwner].
	b.sequence = uint64(b.In.I.Ctx.Commits()) << sequenceBits
	return stores.EachRow(b.In.I, b.In.Operator, b.store, nil, nil, func(key, row []byte) error {
		r, err := ParseRow(row)
		if err != nil || len(key) != 8 {
			return b.broken(errRow)
		}
		sequence := binary.BigEndian.Uint64(key)
		b.sequence = max(b.sequence, sequence+1)
		b.enqueue(sequence, &r)
		return nil
	})
}

// Holding implements [run.Holder].
func (b *Backlog[K, V]) Holding() (string, bool, error) { return b.storeName, b.All.Len() > 0, nil }
