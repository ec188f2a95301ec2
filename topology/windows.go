package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology/internal/operator/aggregate"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// windowKind says how the bounds of windows are found.
type windowKind uint8

const (
	// timeWindows depend on time only: tumbling, hopping and calendar windows.
	timeWindows windowKind = iota
	// sessionWindows and slidingWindows depend on the records of each key.
	sessionWindows
	slidingWindows
)

// Windows defines the windows of an aggregation. The zero value is invalid: use [Tumbling], [Hopping],
// [Sliding], [Session], [Days], [Weeks] or [Months]. Durations must be whole milliseconds.
type Windows struct {
	kind windowKind
	// size is the gap between sessions, or the time difference of sliding windows.
	size, advance, grace time.Duration
	// calendar is set for calendar windows. size and advance are then longer than any of them.
	calendar *plan.Calendar
}

// Tumbling returns windows of a size that follow each other without gap or overlap. They start at
// multiples of size since the Unix epoch, as in Kafka Streams.
func Tumbling(size time.Duration) Windows { return Windows{size: size, advance: size} }

// Hopping returns windows of a size that start at multiples of advance since the Unix epoch. Each record
// belongs to size/advance windows. If these are many, see [Merger] for how to add it only once.
func Hopping(size, advance time.Duration) Windows { return Windows{size: size, advance: advance} }

// Session returns windows of activity. Records of a key that are at most gap apart belong to one session.
// It lasts from its first record to its last one, both included.
//
// A record between two sessions joins them, for which [WindowedGroup.Aggregate] needs a [Merger]. Without [OnWindowClose], the
// table then emits null for the old bounds before it emits the new session.
func Session(gap time.Duration) Windows { return Windows{kind: sessionWindows, size: gap} }

// Sliding returns windows for all combinations of records of a key that are at most difference apart
// (KIP-450). One window ends with each record, and one starts behind it. A window lasts from its Start to
// Start plus difference, both included. If a window has many records, see [Merger] for how to add each only once.
func Sliding(difference time.Duration) Windows {
	return Windows{kind: slidingWindows, size: difference}
}

// Grace returns the windows with a time after their end, in event time, during which they accept records
// that are out of order. The default is 0. Later records are dropped and counted, and [WindowedGroup.Late] returns them.
// Sessions and sliding windows accept records that are at most grace behind the greatest event time of
// their input partition.
//
// A deploy can raise or lower the grace. That applies to the windows that are still open, and never opens a closed one again.
func (w Windows) Grace(grace time.Duration) Windows {
	w.grace = grace
	return w
}

// closing returns how long after its End a session or sliding window accepts records.
func (w Windows) closing() time.Duration {
	if w.kind == sessionWindows {
		return run.Total(w.size, w.grace)
	}
	return w.grace
}

// keep returns how long after its End the operator needs a session or sliding window.
func (w Windows) keep() time.Duration {
	if w.kind == slidingWindows {
		// The earliest record that is not late may be in the right window of a record that is 1 ms
		// and the time difference earlier. It finds that record through its left window.
		return run.Total(w.grace, w.size, time.Millisecond)
	}
	return w.closing()
}

// retention returns the minimum time for which the store keeps a window after its start, or a session after
// its end.
func (w Windows) retention() time.Duration {
	if w.kind == slidingWindows {
		return run.Total(w.keep(), w.size)
	}
	return run.Total(w.size, w.grace)
}

func (w Windows) retentionText() string {
	if w.calendar != nil {
		return fmt.Sprintf("the longest window plus a day plus grace, %v", w.retention())
	}
	switch w.kind {
	case sessionWindows:
		return fmt.Sprintf("gap plus grace, %v", w.retention())
	case slidingWindows:
		return fmt.Sprintf("twice the time difference plus grace plus 1ms, %v", w.retention())
	}
	return fmt.Sprintf("size plus grace, %v", w.retention())
}

// run returns the windows for the runtime.
func (w Windows) run(retention time.Duration) aggregate.Windows {
	return aggregate.Windows{
		Size: w.size.Milliseconds(), Advance: w.advance.Milliseconds(), Grace: w.grace.Milliseconds(), Calendar: w.calendar,
		Closing: w.closing().Milliseconds(), Keep: w.keep().Milliseconds(), Retention: retention.Milliseconds(),
		Sessions: w.kind == sessionWindows, Sliding: w.kind == slidingWindows,
	}
}

func (w Windows) name() string {
	switch {
	case w.kind == sessionWindows:
		return "session"
	case w.kind == slidingWindows:
		return "sliding"
	case w.size == w.advance:
		return "tumbling"
	}
	return "hopping"
}

// String returns a description such as "tumbling 1m0s, grace 10s".
func (w Windows) String() string {
	if w.calendar != nil {
		return fmt.Sprintf("%v, grace %v", w.calendar, w.grace)
	}
	switch name := w.name(); name {
	case "session":
		return fmt.Sprintf("session gap %v, grace %v", w.size, w.grace)
	case "hopping":
		return fmt.Sprintf("hopping %v every %v, grace %v", w.size, w.advance, w.grace)
	default:
		return fmt.Sprintf("%s %v, grace %v", name, w.size, w.grace)
	}
}

// windowedSerde returns the serde for the keys of the results.
func windowedSerde[K any](key Serde[K], w Windows) Serde[WindowedKey[K]] {
	switch {
	case w.calendar != nil:
		return plan.CalendarKeys(key, w.calendar)
	case w.kind == sessionWindows:
		return serde.Session(key)
	}
	return serde.Windowed(key, w.size)
}

// plan returns the windows for the plan.
func (w Windows) plan(onClose bool) *plan.Windows {
	p := &plan.Windows{
		Kind: w.name(), SizeMS: w.size.Milliseconds(), AdvanceMS: w.advance.Milliseconds(), GraceMS: w.grace.Milliseconds(), OnClose: onClose,
	}
	if w.kind == sessionWindows {
		p.GapMS = p.SizeMS
		p.SizeMS = 0
	}
	if w.calendar != nil {
		p.Kind = w.calendar.String()
		p.SizeMS = 0
		p.AdvanceMS = 0
		p.Calendar = w.calendar
	}
	return p
}

// complaint returns what is wrong with the windows, or "".
func (w Windows) complaint() string {
	whole := func(d time.Duration) bool { return d%time.Millisecond == 0 }
	name := map[windowKind]string{timeWindows: "window size", sessionWindows: "gap between sessions", slidingWindows: "time difference"}[w.kind]
	invalidAdvance := w.advance < time.Millisecond || w.advance > w.size || !whole(w.advance)
	switch {
	case w.size < time.Millisecond || !whole(w.size):
		return fmt.Sprintf("the %s is %v: it must be whole milliseconds, and at least one", name, w.size)
	case w.kind == timeWindows && invalidAdvance:
		return fmt.Sprintf("the windows advance by %v: it must be whole milliseconds, from 1ms to the size, %v", w.advance, w.size)
	case w.grace < 0 || !whole(w.grace):
		return fmt.Sprintf("the grace is %v: it must be whole milliseconds, and not negative", w.grace)
	}
	return calendarComplaint(w.calendar)
}
