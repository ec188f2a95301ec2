package stores

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// ClockRowStart is the window start under which window and session stores keep the row of their
// [EventClock]. It is the last one in the order of the store.
const ClockRowStart = -1

// EventClock is the event time of one operator. For windows and joins of streams it follows the watermark, see
// [EventClock.SkipTo]. It can be ahead of the watermark after a restart, and if windows close by the clock.
//
// The time continues after a restart, because the result of a closed window must not be emitted again. That must also hold if
// the next program has another grace. Say that at 12:10, with a grace of one minute, all windows until 12:09 have closed. With five
// minutes, they would be open again, and with none, the last one would count as emitted. So the store has a row with what
// was done, and not with the time at which it was done. All numbers are milliseconds:
//
//	| event time (8) | event time minus the grace, up to which windows are closed (8) | cutoff, before which rows have expired (8) |
//
// The next program begins at the time that means the same with its own grace. With five minutes that is 12:14, where the clock
// stands still until the watermark gets there. With none it is 12:09, so the watermark closes the last window as usual.
//
// The changelog record of the row has the cutoff as its timestamp. A restore learns from it which windows have expired.
type EventClock struct {
	// Lag translates turns into the time of the clock, and Bounds translates watermarks.
	run.Lag
	*run.Bounds
	i     *run.Instance
	node  *graph.Node
	store plan.Store
	// Key is the key of the row.
	Key []byte
	// Time is the time by which windows close, or -1 before the first record. Stored is that of the row.
	Time, Stored int64
	// Actual is the event time. It is behind Time only after the grace was raised. storedActual and cutoff are those of the row.
	Actual, storedActual, cutoff int64
	grace                        int64
	// Rows expire when the event time has passed them by Retention, a Step at a time. See SkipTo.
	Retention, Step int64
	// BehindClock is that of [aggregate.Windows].
	BehindClock bool
	// active is set if a record has arrived since the wall time quietSince, see IdleLimit.
	active     bool
	quietSince int64
}

const clockRowSize = 3 * TimestampSize

// NewEventClock returns a clock that keeps its time under a key of a store. The operator must call Open and Flush.
func NewEventClock(i *run.Instance, n *graph.Node, store plan.Store, key []byte) EventClock {
	c := EventClock{Lag: i.LagOf(n), Bounds: i.BoundsOf(n), i: i, node: n, store: store, Key: key, quietSince: i.Ctx.WallTime()}
	c.Time = -1
	c.Stored = -1
	c.Actual = -1
	c.storedActual = -1
	c.cutoff = -1
	if n.Windows != nil {
		c.grace = n.Windows.GraceMS
	}
	return c
}

// ClockRow is the decoded row of an [EventClock].
type ClockRow struct{ Actual, Closed, Cutoff int64 }

// ReadClockRow reads a clock's row from a store. If there is none, all times are plan.NoTime.
func ReadClockRow(store plan.Store, key []byte) (_ ClockRow, found bool, err error) {
	row, found, err := store.Get(nil, key)
	if found && err == nil && len(row) != clockRowSize {
		err = fmt.Errorf("the clock row of a store has %d bytes, want %d", len(row), clockRowSize)
	}
	if err != nil || !found {
		return ClockRow{plan.NoTime, plan.NoTime, plan.NoTime}, false, err
	}
	number := func(n int) int64 { return int64(binary.BigEndian.Uint64(row[n*TimestampSize:])) }
	return ClockRow{Actual: number(0), Closed: number(1), Cutoff: number(2)}, true, nil
}

// Open reads the row.
func (c *EventClock) Open() error {
	c.i.AddClock(c.node, &c.Time)
	row, found, err := ReadClockRow(c.store, c.Key)
	if !found {
		return run.Broken(c.i, c.node.Name, err)
	}
	c.Time = max(0, row.Closed+c.grace)
	c.cutoff = row.Cutoff
	c.Actual = min(row.Actual, c.Time)
	c.Stored = c.Time
	c.storedActual = c.Actual
	return nil
}

// Cutoff returns the time before which rows have expired. It can be negative. A longer retention does not move it back.
func (c *EventClock) Cutoff() int64 { return max(c.cutoff, c.Actual-c.Retention) }

// formerlyClosed returns the time up to which a former, shorter grace has closed windows that would still be open, or -1.
func (c *EventClock) formerlyClosed() int64 {
	if c.Time > c.Actual {
		return c.Time
	}
	return -1
}

// Reached is [run.Lag.Reached], except that what was late under a former grace stays late. Passed is the same for [run.Lag.Passed].
func (c *EventClock) Reached(time int64) bool {
	return c.Lag.Reached(time) || time <= c.formerlyClosed()
}
func (c *EventClock) Passed() int64 { return max(c.Lag.Passed(), c.formerlyClosed()) }

// DropLate counts the current record, for which the operator has closed at a time.
func (c *EventClock) DropLate(timestamp, closed int64) {
	if late := c.Lag.Reached(closed); late || closed > c.formerlyClosed() {
		c.i.DropLate(c.node.Name, late, timestamp, closed)
		return
	}
	c.i.Drop(c.node.Name, plan.DropClosed, fmt.Errorf("the window for a record of %s had closed before the grace was raised, and is not opened again: "+
		"the present grace applies in full from the event time %s on", plan.TimeText(timestamp), plan.TimeText(c.Time)))
}

// DeleteRestored deletes the expired rows that a restore has brought back, which are those before a time. If there are any,
// it asks for a commit, so that queries do not see them while the task is idle.
func (c *EventClock) DeleteRestored(before int64) error {
	bound := statekey.WindowKey(nil, max(0, before), nil)
	found := false
	err := c.store.Scan(nil, bound, false, func(_, _ []byte) bool {
		found = true
		return false
	})
	if found && err == nil {
		c.i.Ctx.Changed()
		err = c.store.DeleteBefore(bound)
	}
	return run.Broken(c.i, c.node.Name, err)
}

// Observe moves the time for a record that reaches the operator.
func (c *EventClock) Observe(time int64) {
	c.Time = max(c.Time, time)
	c.Actual = max(c.Actual, time)
}

// SkipTo moves the time without a record. The watermark does that in all tasks at once, however few records there are. So it is worth a
// commit only if it lets rows expire. Closing a window needs none by itself: either a result is emitted, or a new run closes it again.
func (c *EventClock) SkipTo(time int64) {
	if time <= c.Actual {
		return
	}
	step := max(1, c.Step, c.Retention/16)
	kept := func(time int64) int64 { return max(0, time-c.Retention+step) / step }
	c.Observe(time)
	if kept(time) > kept(c.storedActual) && c.storedActual-c.Retention-step <= c.i.Ctx.StreamTime() {
		c.i.Ctx.Changed()
	}
}

// Missed reports whether the operator has closed something at a time although the current record is not late for it. That happens
// only if the watermark has passed the partition of the record while it was idle, by the clock, or if the record is redriven.
func (c *EventClock) Missed(closes int64) bool {
	return closes <= c.Time && (!c.Reached(closes) || c.i.Stamp.Redriven)
}

// CountMissed counts the current record, which the operator has processed although it had [EventClock.Missed] some of its results.
func (c *EventClock) CountMissed(timestamp int64) {
	c.i.Drop(c.node.Name, plan.DropClosed, fmt.Errorf("a record of %s may be missing in results that were final before it arrived, and counts only in the others: "+
		"its partition was idle or was added later, so increase the idle time or the grace", plan.TimeText(timestamp)))
}

// Closing returns the stamp of a result that the operator emits because the clock has reached a time. The results of one time are in the
// order of some numbers, and then of their keys.
func (c *EventClock) Closing(closes int64, key string, numbers ...int64) plan.Stamp {
	return c.i.Time.WithKey(c.i.Time.Timer(c.node, c.When(closes)-1, closes), key, numbers...)
}

// Hold returns the watermark behind an operator that has emitted all results up to the time of the clock. w is that of its input.
func (c *EventClock) Hold(w int64) int64 {
	switch reached := c.At(w); {
	case c.Time < reached: // it has yielded to a commit
		return c.When(c.Time+1) - 1
	case c.Actual > reached && c.node.Clock == prop.ClockWhenIdle:
		return c.When(c.Actual)
	}
	return w
}

// Flush writes the row. It warns if the time is more than an hour ahead of the clock.
func (c *EventClock) Flush() error {
	if c.Actual == c.storedActual {
		return nil
	}
	if limit := c.i.Ctx.WallTime() + time.Hour.Milliseconds(); c.Actual > limit && c.storedActual <= limit {
		c.i.Ctx.Warn(c.node.Name, fmt.Errorf("a record moved the event time to %s, which is ahead of the clock: earlier records are late now; if the clock of a producer is wrong, use MaxAhead at the source",
			time.UnixMilli(c.Actual).UTC().Format(time.RFC3339)))
	}
	c.Stored = c.Time
	c.storedActual = c.Actual
	c.cutoff = c.Cutoff()
	row := make([]byte, 0, clockRowSize)
	for _, number := range [...]int64{c.Actual, c.Time - c.grace, c.cutoff} {
		row = binary.BigEndian.AppendUint64(row, uint64(number))
	}
	return run.Broken(c.i, c.node.Name, c.store.Put(c.Key, row, max(0, c.cutoff)))
}

// Arrived records that a record has reached the operator, so that it is not idle.
func (c *EventClock) Arrived() { c.active = true }

// IdleLimit returns the time up to which windows close because no record has arrived for idle milliseconds. It
// returns -1 if the operator is not idle, or if idle is 0. The operator calls it at each punctuation.
// It moves its time only as far as its windows need to close, so that old input can continue with the next window.
//
// Empty topics do not prove idleness if the clock can make an earlier operator emit records. Suppose that minutes are rolled up
// into hours, and the process is suspended for a while. Afterwards both are due by the clock, but the hour must wait until
// every task has emitted its minutes. Until then the watermark of the input is busy. A longer idle time for the hours would only
// make that race less likely.
func (c *EventClock) IdleLimit(idle int64) int64 {
	if idle == 0 || (c.BehindClock && c.i.Time.InputBusy) {
		return -1
	}
	if c.active {
		c.active = false
		c.quietSince = c.i.Ctx.WallTime()
	}
	progress := c.i.Ctx.Progress()
	if limit := progress.Complete - idle; limit >= max(c.quietSince, progress.Available) {
		return limit
	}
	return -1
}
