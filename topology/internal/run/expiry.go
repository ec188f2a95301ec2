package run

import (
	"encoding/binary"
	"strings"

	"github.com/leatlog/leat/internal/app/plan"
)

// maxExpired is the number of rows that one punctuation removes at most, so that commits stay short.
const maxExpired = 1 << 16

// expiry removes the rows of a table whose time-to-live has passed. It needs only the timestamps that all rows
// have, so a store can get or lose its time-to-live at any start.
//
// Operators ignore an expired row even before it is removed. So their results do not depend on when the task
// punctuates.
type expiry struct {
	cache *keyValueCache
	ttl   plan.TTL
	// rows has the key and the timestamp of each stored row.
	rows map[string]*agedKey
	// oldest has each of these keys with this timestamp or an earlier one, so that renewing a row does not change
	// the heap. It can also have duplicates and removed keys.
	oldest MinHeap[agedKey]
	// wall and complete are the wall time and plan.Progress.Complete at the last punctuation.
	wall, complete int64
}

type agedKey struct {
	timestamp int64
	raw       string
}

func (k agedKey) Before(other agedKey) bool {
	return k.timestamp < other.timestamp || k.timestamp == other.timestamp && k.raw < other.raw
}

// expired reports whether a row with this timestamp has expired.
func (x *expiry) expired(timestamp int64) bool {
	now := x.cache.I.Time()
	if x.ttl.Wall {
		now = max(min(now, x.wall), x.complete)
	}
	return timestamp+x.ttl.MS <= now
}

func (x *expiry) readClock() {
	if ctx := x.cache.I.Ctx; x.ttl.Wall {
		x.wall, x.complete = ctx.WallTime(), ctx.Progress().Complete
	}
}

// Open reads the timestamps of all rows.
func (x *expiry) Open() error {
	c := x.cache
	x.readClock()
	return EachRow(c.I, c.Operator, c.Store, nil, nil, func(key, row []byte) error {
		if len(row) < TimestampSize {
			return c.Broken(ErrTooShort)
		}
		x.written(string(key), true, int64(binary.BigEndian.Uint64(row)))
		return nil
	})
}

// written notes that the store has a row, or no longer has it.
func (x *expiry) written(raw string, present bool, timestamp int64) {
	switch row := x.rows[raw]; {
	case !present:
		delete(x.rows, raw)
	case row != nil && timestamp >= row.timestamp:
		row.timestamp = timestamp
	default:
		row = &agedKey{timestamp, strings.Clone(raw)} // raw can keep a whole block alive, see decodeFunc
		x.rows[row.raw] = row
		x.oldest.Push(*row)
	}
	if len(x.oldest) > 2*len(x.rows)+1000 { // most of the heap is obsolete
		x.oldest = nil
		for _, row := range x.rows {
			x.oldest.Push(*row)
		}
	}
}

// Punctuate removes expired rows, in the order of their timestamps and keys.
func (x *expiry) Punctuate() error {
	x.readClock()
	for removed := 0; removed < maxExpired && len(x.oldest) > 0 && x.expired(x.oldest[0].timestamp); {
		k := x.oldest.Pop()
		switch row := x.rows[k.raw]; {
		case row == nil:
		case row.timestamp > k.timestamp:
			x.oldest.Push(*row)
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
func (x *expiry) remove(raw string) error {
	c := x.cache
	delete(x.rows, raw)
	e, err := c.FindEncoded(c.page, []byte(raw))
	if err != nil {
		return err
	}
	if e.Present && x.expired(e.Timestamp) {
		c.Remove(e, e.Timestamp+x.ttl.MS)
		c.I.Ctx.Changed()
	}
	return c.Relieve()
}

// Flush runs after that of the table, which may have written rows that are already expired.
func (x *expiry) Flush() error { return InOrder(x.Punctuate, x.cache.Flush) }

// expired reports whether the table has a time-to-live that has passed for this timestamp.
func (c *keyValueCache) expired(timestamp int64) bool {
	return c.expiry != nil && c.expiry.expired(timestamp)
}

// renew prepares an entry for a new value. With a time-to-live, a new row does not inherit the timestamp of a removal,
// which only the cache remembers.
func (c *keyValueCache) renew(e *Entry, timestamp int64) {
	if c.expiry != nil && !e.Present {
		e.Timestamp = timestamp
	}
}
