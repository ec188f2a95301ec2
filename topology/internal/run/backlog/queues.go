package backlog

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/timers"
)

// Queues keeps waiting records on disk, in one queue per key. Unlike a [Backlog], its memory use doesn't grow with
// the number of records.
//
// Each record is an entry in a [timers.Index]. The entry's time is the record's sequence number, its ID is the
// record's key, and its row is a [Row]. The first entry is therefore the oldest record. Two more kinds of rows link
// each key's records:
//
//	| 'k' | key |               ->  | number of its first record (8) | number of its last record (8) |
//	| 'n' | number (8) | key |  ->  | number of the next record with the same key (8) |
type Queues struct {
	storeName string
	index     *timers.Index
	numbers   timers.Sequence
	// oldest caches the result of Oldest. It is nil if unknown.
	oldest *Queued
}

// Queued is the first record of a queue.
type Queued struct {
	Row
	number int64
}

// Key returns the record's encoded key.
func (w *Queued) Key() []byte { return w.Record.Key }

// NewQueues returns the queues in the store of a node.
func NewQueues(i *run.Instance, n *graph.Node) *Queues {
	return &Queues{storeName: n.Store.Name, index: timers.NewIndex(i, n.Name, n.Store.Name)}
}

// Enqueue adds a record, which must have a key. It returns a [run.RecordError] if the store cannot keep it.
func Enqueue[K, V any](q *Queues, in *run.Inlet, spec *run.Input[K, V], r *run.Record[K, V]) error {
	row, err := AppendRow(nil, q.storeName, in, spec, r, plan.NoTime)
	if err != nil {
		return err
	}
	return q.add(row)
}

func (q *Queues) add(row []byte) error {
	parsed, err := ParseRow(row)
	if err != nil {
		return q.index.Broken(err)
	}
	key := parsed.Record.Key
	number, err := q.numbers.Take(q.index)
	if err != nil {
		return err
	}
	if err := q.index.Add(number, key, row); err != nil {
		return err
	}
	first, last, found, err := q.ends(key)
	switch {
	case err != nil:
		return err
	case !found:
		return q.setEnds(key, number, number)
	}
	if err := q.link(key, last, number); err != nil {
		return err
	}
	return q.setEnds(key, first, number)
}

// ends returns the numbers of the first and the last record of a key.
func (q *Queues) ends(key []byte) (first, last int64, found bool, err error) {
	row, err := q.index.Get(timers.IDKey(key), 16)
	if row == nil {
		return 0, 0, false, err
	}
	return timers.NumberAt(row, 0), timers.NumberAt(row, 8), true, nil
}

func (q *Queues) setEnds(key []byte, first, last int64) error {
	return q.index.Put(timers.IDKey(key), timers.AppendNumber(timers.AppendNumber(make([]byte, 0, 16), first), last))
}

func (q *Queues) link(key []byte, from, to int64) error {
	return q.index.Put(timers.LinkKey(from, key), timers.AppendNumber(nil, to))
}

// Empty reports whether the queues are known to be empty. It doesn't read the store, so false means "maybe not".
func (q *Queues) Empty() bool { return q.index.Empty() }

// First returns the first record of a key, or nil.
func (q *Queues) First(key []byte) (*Queued, error) {
	first, _, found, err := q.ends(key)
	if !found {
		return nil, err
	}
	w := &Queued{number: first}
	row, err := q.index.Row(first, key)
	if err != nil {
		return nil, err
	}
	w.Row, err = ParseRow(row)
	if err != nil {
		return nil, q.index.Broken(err)
	}
	return w, nil
}

// Oldest returns the record that has waited longest, or nil.
func (q *Queues) Oldest() (*Queued, error) {
	for q.oldest == nil {
		number, err := q.index.Next()
		if err != nil || number == run.Never {
			return nil, err
		}
		w, err := q.First(q.index.NextID())
		if err != nil {
			return nil, err
		}
		if w != nil && w.number == number {
			q.oldest = w
		} else {
			q.index.Skip() // the record was already removed
		}
	}
	return q.oldest, nil
}

// Remove removes the first record of a key, and reports whether another one follows it.
func (q *Queues) Remove(w *Queued) (more bool, err error) {
	if q.oldest != nil && q.oldest.number == w.number {
		q.oldest = nil
		q.index.Skip()
	}
	if err := q.index.Remove(w.number, w.Key()); err != nil {
		return false, err
	}
	_, last, _, err := q.ends(w.Key())
	if err != nil {
		return false, err
	}
	if last == w.number {
		return false, q.index.Put(timers.IDKey(w.Key()), nil)
	}
	next, err := q.index.Get(timers.LinkKey(w.number, w.Key()), 8)
	if err == nil && next == nil {
		err = q.index.Broken(errRow)
	}
	if err == nil {
		err = q.setEnds(w.Key(), timers.NumberAt(next, 0), last)
	}
	if err != nil {
		return false, err
	}
	return true, q.index.Put(timers.LinkKey(w.number, w.Key()), nil)
}

// Holding implements [run.Holder].
func (q *Queues) Holding() (string, bool, error) { return q.index.Holding() }
