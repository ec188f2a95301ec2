package run

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/state"
)

// MarkStart is the window start under which window and session stores keep the mark of their
// [EventClock]. It is the last one in the order of the store.
const MarkStart = -1

// EventClock is the event time of one operator. For windows and joins of streams it follows the watermark, see
// [EventClock.SkipTo]. It can be ahead of the watermark after a restart, and if windows close by the clock.
//
// The time continues after a restart, because the result of a closed window must not be emitted again. A restore also learns
// from it which windows have expired. The store of the operator keeps the time in a row, the
// mark. Its fields have 8 bytes each, big-endian, and times are in milliseconds:
//
//	| time | id of the commit, see [Instance.Commit] | time of the mark before |
//
// Without transactions, a crash during a commit can leave the mark in the changelog although the
// results of that commit were never written. Then the time of the mark before counts, and results
// are emitted twice rather than never.
//
// These results need the rows that had not expired at the earlier time. A restore skips expired rows by the timestamp of the
// changelog record of the mark, and cannot know whether its commit was completed. So that timestamp is the time of the mark
// before, see [EventClock.Settled], and the operator deletes the remaining expired rows when it opens. A longer retention
// for the restore would not be enough: one commit can move the time by any amount, for example in a replay.
type EventClock struct {
	i        *Instance
	operator string
	store    state.Store
	// Key is the key of the mark.
	Key []byte
	// Time is -1 before the first record. Marked is the time in the mark.
	Time, Marked int64
	// void is set if the commit of the mark was never completed. The next flush must replace the mark,
	// because the next commit has the same id.
	void bool
	// BehindClock is that of [Windows].
	BehindClock bool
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

// Settled returns the time of the last completed commit. It is the timestamp for rows before time zero, by which a restore
// skips expired rows.
func (c *EventClock) Settled() int64 { return max(0, c.Marked) }

// DeleteRestored deletes the expired rows that a restore has brought back, which are those before a time. If there are any,
// it asks for a commit, so that queries do not see them while the task is idle.
func (c *EventClock) DeleteRestored(before int64) error {
	bound, found := statekey.WindowKey(nil, max(0, before), nil), false
	err := c.store.Scan(nil, bound, false, func(_, _ []byte) bool {
		found = true
		return false
	})
	if found && err == nil {
		c.i.Ctx.Changed()
		err = c.store.DeleteBefore(bound)
	}
	return Broken(c.i, c.operator, err)
}

// Observe moves the time for a record that reaches the operator.
func (c *EventClock) Observe(time int64) { c.Time = max(c.Time, time) }

// SkipTo moves the time without a record.
func (c *EventClock) SkipTo(time int64) {
	if time > c.Time {
		c.Time = time
		c.i.Ctx.Changed()
	}
}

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
	mark = binary.BigEndian.AppendUint64(mark, uint64(c.i.Commit()))
	mark = binary.BigEndian.AppendUint64(mark, uint64(c.Marked))
	err := c.store.Put(c.Key, mark, c.Settled())
	c.Marked, c.void = c.Time, false
	return Broken(c.i, c.operator, err)
}

// Commit returns the id of the current commit, for a row of a store. The nth commit has the id -1-n.
func (i *Instance) Commit() int64 { return -2 - i.Ctx.Commits() }

// Committed reports whether the commit with this id was completed. It is valid before the first
// record only.
func (i *Instance) Committed(commit int64) bool { return -1-commit <= i.Ctx.Commits() }
