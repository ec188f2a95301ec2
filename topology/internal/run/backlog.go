package run

import (
	"bytes"
	"container/list"
	"encoding/binary"
	"fmt"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// backlog has the records that wait in an operator, in a queue for each key. A flush moves them to
// the store, so that their offsets can be committed. Records that leave earlier are never written.
//
// Without transactions, a crash during a commit can leave in the changelog that a record has left,
// although its result was never written. So its row first gets the stamp of the commit, see
// [Instance.stamp], and is deleted only when that commit is complete.
type backlog[K, V any] struct {
	in        *input[K, V]
	storeName string
	store     state.Store
	decode    func(*plan.Record, *Record[K, V]) error
	// all has each *waiter in the order of arrival. Those that are not stored yet are at the end.
	all list.List
	// queues has the waiters by the bytes of their key. Records without a key are in no queue.
	queues   map[string]waitQueue
	sequence uint64 // of the next record
	// left has the stamped rows, oldest first.
	left []stampedRow
	// memory is the size of the rows that are not stored yet, and share its limit.
	memory, share int
	buf, keyBuf   []byte
	parsed        backlogRow
}

// waiter is a record in a backlog.
type waiter struct {
	sequence uint64
	// streamTime and wallTime are the times of its arrival.
	streamTime, wallTime int64
	keyed                bool
	raw                  string // the bytes of the key
	// row is nil if the store has it.
	row     []byte
	element *list.Element
	// behind is the next record with the same key, or nil.
	behind *waiter
}

type waitQueue struct{ first, last *waiter }

type stampedRow struct {
	sequence uint64
	stamp    int64
}

func newBacklog[K, V any](i *Instance, n *graph.Node, spec Input[K, V]) *backlog[K, V] {
	return &backlog[K, V]{
		in: newInput(i, n, spec), storeName: n.Store.Name, store: i.ctx.Store(n.Store.Name), decode: decoder(spec.Key, spec.Value, nil, 0),
		queues: map[string]waitQueue{}, share: i.cacheShare(),
	}
}

func (b *backlog[K, V]) broken(err error) error { return broken(b.in.i, b.in.operator, err) }

// add adds a record. It returns a [recordError] if the store cannot keep it.
func (b *backlog[K, V]) add(r *Record[K, V]) (w *waiter, err error) {
	if b.buf, err = appendBacklogRow(b.buf[:0], b.in, r); err != nil {
		return nil, recordError{err}
	}
	if len(b.buf) >= largeRow {
		if size, limit := b.in.i.ctx.RowSize(b.storeName, b.buf); limit > 0 && size > limit {
			return nil, recordError{fmt.Errorf("the record has %d bytes, but the changelog accepts %d: make it smaller before this operator", size, limit)}
		}
	}
	parsed, err := parseBacklogRow(b.buf)
	if err != nil {
		return nil, b.broken(err)
	}
	w = b.enqueue(b.sequence, &parsed)
	b.sequence++
	w.row = bytes.Clone(b.buf)
	if b.memory += len(w.row); b.memory > b.share {
		return w, b.write()
	}
	return w, nil
}

func (b *backlog[K, V]) enqueue(sequence uint64, r *backlogRow) *waiter {
	w := &waiter{sequence: sequence, streamTime: r.streamTime, wallTime: r.wallTime, keyed: r.record.Key != nil, raw: string(r.record.Key)}
	w.element = b.all.PushBack(w)
	if !w.keyed {
		return w
	}
	first := w
	if q, found := b.queues[w.raw]; found {
		first, q.last.behind = q.first, w
	}
	b.queues[w.raw] = waitQueue{first, w}
	return w
}

// isFirst reports whether no earlier record with the same key waits.
func (b *backlog[K, V]) isFirst(w *waiter) bool { return !w.keyed || b.queues[w.raw].first == w }

// read sets r to a copy of a waiting record.
func (b *backlog[K, V]) read(w *waiter, r *Record[K, V]) (err error) {
	row := w.row
	if row == nil {
		if row, err = b.stored(w); err != nil {
			return err
		}
	}
	if b.parsed, err = parseBacklogRow(row); err != nil {
		return b.broken(err)
	}
	return b.broken(b.decode(&b.parsed.record, r))
}

// remove removes a record, which must be the first one of its key.
func (b *backlog[K, V]) remove(w *waiter) error {
	b.in.i.ctx.Changed()
	b.all.Remove(w.element)
	if w.behind != nil {
		b.queues[w.raw] = waitQueue{w.behind, b.queues[w.raw].last}
	} else if w.keyed {
		delete(b.queues, w.raw)
	}
	if w.row != nil {
		b.memory -= len(w.row)
		return nil
	}
	stamp := b.in.i.stamp()
	b.left = append(b.left, stampedRow{w.sequence, stamp})
	return b.setStamp(w, stamp)
}

func (b *backlog[K, V]) rowKey(sequence uint64) []byte {
	b.keyBuf = binary.BigEndian.AppendUint64(b.keyBuf[:0], sequence)
	return b.keyBuf
}

// stored returns a copy of a row of the store.
func (b *backlog[K, V]) stored(w *waiter) ([]byte, error) {
	row, _, err := b.store.Get(nil, b.rowKey(w.sequence))
	if err == nil && len(row) < backlogHeader {
		err = errBacklogRow
	}
	return row, b.broken(err)
}

func (b *backlog[K, V]) put(sequence uint64, row []byte) error {
	return b.broken(b.store.Put(b.rowKey(sequence), row, b.in.i.ctx.WallTime()))
}

func (b *backlog[K, V]) setStamp(w *waiter, stamp int64) error {
	row, err := b.stored(w)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint64(row, uint64(stamp))
	return b.put(w.sequence, row)
}

// write moves the rows in memory to the store. It begins with the oldest one, so that a commit that
// is not completed leaves no gap in a queue.
func (b *backlog[K, V]) write() error {
	var oldest *list.Element
	for e := b.all.Back(); e != nil && e.Value.(*waiter).row != nil; e = e.Prev() {
		oldest = e
	}
	for e := oldest; e != nil; e = e.Next() {
		w := e.Value.(*waiter)
		if err := b.put(w.sequence, w.row); err != nil {
			return err
		}
		w.row = nil
	}
	b.memory = 0
	return nil
}

func (b *backlog[K, V]) flush() error {
	for ; len(b.left) > 0 && b.left[0].stamp != b.in.i.stamp(); b.left = b.left[1:] {
		if err := b.store.Delete(b.rowKey(b.left[0].sequence), b.in.i.ctx.WallTime()); err != nil {
			return b.broken(err)
		}
	}
	return b.write()
}

// open reads the waiting records.
func (b *backlog[K, V]) open() error {
	var returned []*waiter // they left in a commit that was not completed
	err := eachRow(b.in.i, b.in.operator, b.store, nil, nil, func(key, row []byte) error {
		r, err := parseBacklogRow(row)
		if err != nil || len(key) != 8 {
			return b.broken(errBacklogRow)
		}
		sequence := binary.BigEndian.Uint64(key)
		b.sequence = sequence + 1
		switch {
		case r.stamp == 0:
			b.enqueue(sequence, &r)
		case b.in.i.committed(r.stamp):
			b.left = append(b.left, stampedRow{sequence, r.stamp})
		default:
			returned = append(returned, b.enqueue(sequence, &r))
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, w := range returned {
		if err := b.setStamp(w, 0); err != nil {
			return err
		}
	}
	return nil
}
