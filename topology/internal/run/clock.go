package run

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/leatlog/leat/state"
)

// MarkStart is the window start under which window and session stores keep the mark of their
// [EventClock]. It is the last one in the order of the store.
const MarkStart = -1

// EventClock is the event time of one operator: the greatest timestamp of the records that have
// reached it, as in Kafka Streams. A record that a filter removes before the operator does not
// count, so it cannot make others late.
//
// In Kafka Streams, the time starts again after a restart. Here it continues, because the result of a
// closed window must not be emitted again. The store of the operator keeps the time in a row, the
// mark. Its fields have 8 bytes each, big-endian, and times are in milliseconds:
//
//	| time | stamp of the commit, see [Instance.Stamp] | time of the mark before |
//
// Without transactions, a crash during a commit can leave the mark in the changelog although the
// results of that commit were never written. Then the time of the mark before counts, and results
// are emitted twice rather than never.
type EventClock struct {
	i        *Instance
	operator string
	store    state.Store
	// Key is the key of the mark.
	Key []byte
	// Time is -1 before the first record. Marked is the time in the mark.
	Time, Marked int64
	// void is set if the commit of the mark was never completed. The next flush must replace the mark,
	// because the next commit has the same stamp.
	void bool
	// active is set if a record has arrived since the wall time quietSince, see IdleLimit.
	active     bool
	quietSince int64
}

func NewEventClock(i *Instance, operator string, store state.Store, key []byte) EventClock {
	return EventClock{i: i, operator: operator, store: store, Key: key, Time: -1, Marked: -1, quietSince: i.Ctx.WallTime()}
}

// Open reads the mark.
func (c *EventClock) Open() error {
	mark, found, err := c.store.Get(nil, c.Key)
	if found && err == nil && len(mark) != 3*TimestampSize {
		err = fmt.Errorf("the mark of a store has %d bytes, want %d", len(mark), 3*TimestampSize)
	}
	if err != nil || !found {
		return Broken(c.i, c.operator, err)
	}
	c.Time = int64(binary.BigEndian.Uint64(mark))
	if c.void = !c.i.Committed(int64(binary.BigEndian.Uint64(mark[TimestampSize:]))); c.void {
		c.Time = int64(binary.BigEndian.Uint64(mark[2*TimestampSize:]))
	}
	c.Marked = c.Time
	return nil
}

// Observe takes the timestamp of a record that reaches the operator.
func (c *EventClock) Observe(timestamp int64) { c.Time, c.active = max(c.Time, timestamp), true }

// Flush writes the mark. It warns if the time is more than an hour ahead of the clock.
func (c *EventClock) Flush() error {
	if c.Time == c.Marked && !c.void {
		return nil
	}
	if limit := c.i.Ctx.WallTime() + time.Hour.Milliseconds(); c.Time > limit && c.Marked <= limit {
		c.i.Ctx.Warn(c.operator, fmt.Errorf("a record moved the event time to %s, which is ahead of the clock: earlier records are late now; if the clock of a producer is wrong, use MaxAhead at the source",
			time.UnixMilli(c.Time).UTC().Format(time.RFC3339)))
	}
	mark := binary.BigEndian.AppendUint64(make([]byte, 0, 3*TimestampSize), uint64(c.Time))
	mark = binary.BigEndian.AppendUint64(mark, uint64(c.i.Stamp()))
	mark = binary.BigEndian.AppendUint64(mark, uint64(c.Marked))
	c.Marked, c.void = c.Time, false
	return Broken(c.i, c.operator, c.store.Put(c.Key, mark, c.Time))
}

// Stamp identifies the current commit in a row of a store. Commit n has the stamp -1-n.
func (i *Instance) Stamp() int64 { return -2 - i.Ctx.Commits() }

// Committed reports whether the commit with this stamp was completed. It is valid before the first
// record only.
func (i *Instance) Committed(stamp int64) bool { return -1-stamp <= i.Ctx.Commits() }
