package run

import (
	"encoding/binary"
	"slices"

	"github.com/leatlog/leat/state"
)

// A timeIndex keeps entries in the order of their times. Timers, Delay, the time-to-live of tables and the waiting join are
// built on it.
//
// There can be many more entries than fit into memory, for example one for each open order of the last month. So they are
// rows of a store, ordered by time, and memory has only the keys of the first few thousand. Setting a timer for next week
// then costs a write and no memory. Flink keeps its timers in RocksDB in the same way.
//
//	| 't' | time (8) | id |  ->  the row of the owner
//
// The time is big-endian. The owner can keep rows with other first bytes in the store.
type timeIndex struct {
	i                   *Instance
	operator, storeName string
	store               state.Store

	// head has the key of each pending row before bound. It can also have keys of removed rows, and duplicates.
	head  MinHeap[pendingKey]
	bound pendingKey
}

const (
	pendingPrefix = 't'
	// keyPrefix and linkPrefix begin rows of a [keyedIndex] and of [Queues].
	keyPrefix  = 'k'
	linkPrefix = 'n'
	// afterPending is the bound of a head that has all rows.
	afterPending = pendingKey(pendingPrefix + 1)
	// headKeys is the number of keys that an index loads at once. It keeps at most twice as many.
	headKeys = 4096
)

// pendingKey is the key of a pending row.
type pendingKey string

func (k pendingKey) Before(other pendingKey) bool { return k < other }

func (k pendingKey) due() int64 { return numberAt([]byte(k[:9]), 1) }

func (k pendingKey) id() []byte { return []byte(k[9:]) }

func keyOfPending(due int64, id []byte) []byte { return append(numberKey(pendingPrefix, due), id...) }

func numberKey(prefix byte, n int64) []byte {
	return appendNumber(append(make([]byte, 0, 48), prefix), n)
}

func appendNumber(dst []byte, n int64) []byte { return binary.BigEndian.AppendUint64(dst, uint64(n)) }

func numberAt(b []byte, at int) int64 { return int64(binary.BigEndian.Uint64(b[at:])) }

func newTimeIndex(i *Instance, operator, store string) *timeIndex {
	return &timeIndex{i: i, operator: operator, storeName: store, store: i.Ctx.Store(store), bound: pendingKey(pendingPrefix)}
}

func (x *timeIndex) broken(err error) error { return Broken(x.i, x.operator, err) }

// get reads a row of the store, which must have at least size bytes. It returns nil if there is none.
func (x *timeIndex) get(key []byte, size int) ([]byte, error) {
	row, found, err := x.store.Get(nil, key)
	switch {
	case err != nil || !found:
		return nil, x.broken(err)
	case len(row) < size:
		return nil, x.broken(errShortRow)
	}
	return NotNil(row), nil
}

// put writes a row of the store, or deletes it if row is nil.
func (x *timeIndex) put(key, row []byte) error {
	x.i.Ctx.Changed()
	if row == nil {
		return x.broken(x.store.Delete(key, x.i.Ctx.WallTime()))
	}
	return x.broken(x.store.Put(key, row, x.i.Ctx.WallTime()))
}

// add adds an entry. due must not be negative, and row must not be nil.
func (x *timeIndex) add(due int64, id, row []byte) error {
	key := keyOfPending(due, id)
	if pendingKey(key) < x.bound {
		x.head.Push(pendingKey(key))
	}
	if len(x.head) > 2*headKeys {
		slices.Sort(x.head) // a sorted list is a heap
		if x.head = slices.Compact(x.head); len(x.head) > headKeys {
			x.bound = x.head[headKeys]
			x.head = slices.Delete(x.head, headKeys, len(x.head))
		}
	}
	return x.put(key, row)
}

// remove removes an entry.
func (x *timeIndex) remove(due int64, id []byte) error { return x.put(keyOfPending(due, id), nil) }

// next returns the time of the first key of the head, or Never. No entry is earlier, but the key can be that of a removed one.
func (x *timeIndex) next() (int64, error) {
	if len(x.head) == 0 && x.bound != afterPending {
		head, bound := x.head, afterPending
		err := x.store.Scan([]byte(x.bound), []byte(afterPending), false, func(key, _ []byte) bool {
			if len(head) == headKeys {
				bound = pendingKey(key)
				return false
			}
			head = append(head, pendingKey(key))
			return true
		})
		if err != nil {
			return 0, x.broken(err)
		}
		x.head, x.bound = head, bound
	}
	if len(x.head) == 0 {
		return Never, nil
	}
	return x.head[0].due(), nil
}

// pop removes and returns the entry that next has found. row is nil if the entry was removed before.
func (x *timeIndex) pop() (due int64, id, row []byte, err error) {
	key := x.head.Pop()
	if row, err = x.get([]byte(key), 0); row == nil {
		return 0, nil, nil, err
	}
	return key.due(), key.id(), row, x.put([]byte(key), nil)
}

// Holding implements [Holder]. It drops the keys of removed entries from the head until it finds an entry that exists.
func (x *timeIndex) Holding() (string, bool, error) {
	for {
		if due, err := x.next(); err != nil || due == Never {
			return x.storeName, false, err
		}
		if row, err := x.get([]byte(x.head[0]), 0); row != nil || err != nil {
			return x.storeName, err == nil, err
		}
		x.head.Pop()
	}
}

// keyedIndex is a [timeIndex] with at most one entry for each id. A second kind of rows finds the entry of an id:
//
//	| 'k' | id |  ->  | time (8) |
type keyedIndex struct{ *timeIndex }

func indexKey(id []byte) []byte { return append([]byte{keyPrefix}, id...) }

// find returns the time of the entry with an id.
func (x keyedIndex) find(id []byte) (due int64, found bool, err error) {
	row, err := x.get(indexKey(id), TimestampSize)
	if row == nil {
		return 0, false, err
	}
	return numberAt(row, 0), true, nil
}

// set adds or replaces the entry with an id, or removes it if row is nil.
func (x keyedIndex) set(due int64, id, row []byte) error {
	old, found, err := x.find(id)
	if err != nil || row == nil && !found {
		return err
	}
	return x.replace(old, found, due, id, row)
}

// replace is set after find.
func (x keyedIndex) replace(old int64, found bool, due int64, id, row []byte) error {
	var index []byte
	if row != nil {
		if err := x.add(due, id, row); err != nil {
			return err
		}
		index = appendNumber(nil, due)
	}
	if found && (row == nil || old != due) {
		if err := x.remove(old, id); err != nil {
			return err
		}
	}
	return x.put(indexKey(id), index)
}

// forget completes the removal of an entry that has fired.
func (x keyedIndex) forget(id []byte) error { return x.put(indexKey(id), nil) }

// sequence numbers the entries of an index. It never repeats a number, because the store has the end of a reserved range
// before it has any entry of that range:
//
//	| 's' |  ->  | end (8) |
type sequence struct{ next, end int64 }

var sequenceKey = []byte{'s'}

// take returns the next number.
func (q *sequence) take(x *timeIndex) (int64, error) {
	if q.next == q.end {
		row, err := x.get(sequenceKey, 8)
		if err != nil {
			return 0, err
		}
		if row != nil {
			q.next = numberAt(row, 0)
		}
		q.end = q.next + 1<<16
		if err := x.put(sequenceKey, appendNumber(nil, q.end)); err != nil {
			return 0, err
		}
	}
	q.next++
	return q.next - 1, nil
}
