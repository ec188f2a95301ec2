package run

import (
	"encoding/binary"
	"strings"

	"github.com/leatlog/leat/internal/plan"
)

// maxExpired is the number of rows that one punctuation removes at most, so that commits stay short.
const maxExpired = 1 << 16

// expiry removes the rows of a table whose time-to-live has passed. It needs only the timestamps that all rows
// have, so a store can get or lose its time-to-live at any start.
//
// Operators ignore an expired row even before it is removed. So their results do not depend on when the task
// punctuates.
type expiry[R, K, A any] struct {
	table *table[R, K, A]
	ttl   plan.TTL
	// rows has the key and the timestamp of each stored row.
	rows map[string]*agedKey
	// oldest has each of these keys with this timestamp or an earlier one, so that renewing a row does not change
	// the heap. It can also have duplicates and removed keys.
	oldest minHeap[agedKey]
	// wall and complete are the wall time and plan.Progress.Complete at the last punctuation.
	wall, complete int64
}

type agedKey struct {
	timestamp int64
	raw       string
}

func (k agedKey) before(other agedKey) bool {
	return k.timestamp < other.timestamp || k.timestamp == other.timestamp && k.raw < other.raw
}

// expired reports whether a row with this timestamp has expired.
func (x *expiry[R, K, A]) expired(timestamp int64) bool {
	now := x.table.i.ctx.StreamTime()
	if x.ttl.Wall {
		now = max(min(now, x.wall), x.complete)
	}
	return timestamp+x.ttl.MS <= now
}

func (x *expiry[R, K, A]) readClock() {
	if ctx := x.table.i.ctx; x.ttl.Wall {
		x.wall, x.complete = ctx.WallTime(), ctx.Progress().Complete
	}
}

// open reads the timestamps of all rows.
func (x *expiry[R, K, A]) open() error {
	t := x.table
	x.readClock()
	return eachRow(t.i, t.operator, t.store, nil, nil, func(key, row []byte) error {
		if len(row) < timestampSize {
			return t.broken(errTooShort)
		}
		x.written(string(key), true, int64(binary.BigEndian.Uint64(row)))
		return nil
	})
}

// written notes that the store has a row, or no longer has it.
func (x *expiry[R, K, A]) written(raw string, present bool, timestamp int64) {
	switch row := x.rows[raw]; {
	case !present:
		delete(x.rows, raw)
	case row != nil && timestamp >= row.timestamp:
		row.timestamp = timestamp
	default:
		row = &agedKey{timestamp, strings.Clone(raw)} // raw can keep a whole block alive, see decodeFunc
		x.rows[row.raw] = row
		x.oldest.push(*row)
	}
	if len(x.oldest) > 2*len(x.rows)+1000 { // most of the heap is obsolete
		x.oldest = nil
		for _, row := range x.rows {
			x.oldest.push(*row)
		}
	}
}

// punctuate removes expired rows, in the order of their timestamps and keys.
func (x *expiry[R, K, A]) punctuate() error {
	x.readClock()
	for removed := 0; removed < maxExpired && len(x.oldest) > 0 && x.expired(x.oldest[0].timestamp); {
		k := x.oldest.pop()
		switch row := x.rows[k.raw]; {
		case row == nil:
		case row.timestamp > k.timestamp:
			x.oldest.push(*row)
		default:
			removed++
			if err := x.remove(k.raw); err != nil {
				return err
			}
		}
	}
	return nil
}

// remove removes a row, unless the cache has renewed it. Then the next flush calls written for it.
func (x *expiry[R, K, A]) remove(raw string) error {
	t := x.table
	delete(x.rows, raw)
	encoded := []byte(raw)
	key, err := t.key.Decode(encoded)
	if err != nil {
		return t.broken(wrap("stored key", err))
	}
	e, err := t.find(t.page, encoded, key)
	if err != nil {
		return err
	}
	if e.present && x.expired(e.timestamp) {
		t.remove(e, e.timestamp+x.ttl.MS)
		t.i.ctx.Changed()
	}
	return t.relieve()
}

// flush runs after that of the table, which may have written rows that are already expired.
func (x *expiry[R, K, A]) flush() error { return inOrder(x.punctuate, x.table.flush) }

// expired reports whether the table has a time-to-live that has passed for this timestamp.
func (t *table[R, K, A]) expired(timestamp int64) bool {
	return t.expiry != nil && t.expiry.expired(timestamp)
}

// current returns the value of an entry, unless it has expired.
func (t *table[R, K, A]) current(e *entry[K, A]) (value A, found bool) {
	if t.expired(e.timestamp) {
		return value, false
	}
	return e.value, e.present
}

// renew changes an entry. With a time-to-live, a new row does not inherit the timestamp of a removal,
// which only the cache remembers.
func (t *table[R, K, A]) renew(e *entry[K, A], value A, timestamp int64) {
	if t.expiry != nil && !e.present {
		e.timestamp = timestamp
	}
	t.set(e, value, timestamp)
}
