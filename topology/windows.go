package topology

import (
	"cmp"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/operator/aggregate"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// windowKind identifies how window boundaries are determined.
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
	// For sessions, size is the inactivity gap. For sliding windows, it is the maximum time difference.
	size, advance time.Duration
	grace         gracePeriod
	// calendar is set for calendar windows. In that case, size and advance are upper bounds on a window's length.
	calendar *plan.Calendar
}

// Tumbling returns fixed-size windows with no gaps or overlaps. They start at multiples of size since the Unix epoch,
// as in Kafka Streams.
func Tumbling(size time.Duration) Windows { return Windows{size: size, advance: size} }

// Hopping returns fixed-size, overlapping windows that start at multiples of advance since the Unix epoch. For
// example, Hopping(time.Hour, time.Minute) puts each record into 60 windows. See [Merger] for how to avoid
// aggregating it 60 times.
func Hopping(size, advance time.Duration) Windows { return Windows{size: size, advance: advance} }

// Session returns windows that cover periods of activity. Records with the same key belong to one session if they are
// at most gap apart. A session spans from its first record to its last, inclusive.
//
// An out-of-order record can bridge two sessions, so [WindowedGroup.Aggregate] requires a [Merger] to combine them.
// Without [OnWindowClose], the table emits null for the old sessions before it emits the merged one.
func Session(gap time.Duration) Windows { return Windows{kind: sessionWindows, size: gap} }

// Sliding returns a window for each distinct set of a key's records that lie within difference of each other, as in
// Kafka's KIP-450. Each record ends one window, and another window starts just after it. A window spans from Start to
// Start plus difference, inclusive. If windows contain many records, see [Merger] for how to aggregate each record
// only once.
func Sliding(difference time.Duration) Windows {
	return Windows{kind: slidingWindows, size: difference}
}

// Grace sets how long a window keeps accepting out-of-order records after its end, in event time. Records that
// arrive later are dropped and counted, and [WindowedGroup.Late] returns them. For session and sliding windows, grace is
// how far a record may lag behind the latest event time in its input partition.
//
// The default is ten seconds, which covers several producers that write to one partition. It is 0 for windows that
// read only the results of other windows or of stream joins, because those are never late. With Grace(0), final results
// appear sooner, but a record that is a millisecond out of order can be lost.
//
// You can change the grace period in a deploy. The change applies to open windows, and never reopens a closed one.
func (w Windows) Grace(grace time.Duration) Windows {
	w.grace = chosenGrace(grace)
	return w
}

// closing returns how long after its End a session or sliding window accepts records.
func (w Windows) closing() time.Duration {
	if w.kind == sessionWindows {
		return run.Total(w.size, w.grace.length)
	}
	return w.grace.length
}

// keep returns how long after its End the operator needs a session or sliding window.
func (w Windows) keep() time.Duration {
	if w.kind == slidingWindows {
		// A new record may need a window that starts just after the previous record, which can be up to size + 1 ms older.
		// The operator finds the previous record through the window that ends with it, so it keeps that window this much
		// longer.
		return run.Total(w.grace.length, w.size, time.Millisecond)
	}
	return w.closing()
}

// retention returns the minimum time for which the store keeps a window after its start, or a session after
// its end.
func (w Windows) retention() time.Duration {
	if w.kind == slidingWindows {
		return run.Total(w.keep(), w.size)
	}
	return run.Total(w.size, w.grace.length)
}

// asWritten returns the windows without the default grace period. A program's [Retention] needn't allow for a grace period that
// the program hasn't chosen: the store then keeps its windows that much longer.
func (w Windows) asWritten() Windows {
	if !w.grace.isChosen {
		w.grace.length = 0
	}
	return w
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

// run converts w to the form that operators use at run time.
func (w Windows) run(retention time.Duration) aggregate.Windows {
	return aggregate.Windows{
		Size: w.size.Milliseconds(), Advance: w.advance.Milliseconds(), Grace: w.grace.length.Milliseconds(), Calendar: w.calendar,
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

// String returns a description such as "tumbling 1m0s, grace 10s". Without a call to [Windows.Grace], it omits the grace period,
// because the default depends on the input.
func (w Windows) String() string {
	if !w.grace.isChosen {
		return w.plan(false).String()
	}
	return w.describe()
}

// describe is like String, for windows that [flow.inWindows] has given their grace period.
func (w Windows) describe() string { return fmt.Sprintf("%v, grace %v", w.plan(false), w.grace.length) }

// windowedSerde returns the serde for a windowed aggregation's result keys.
func windowedSerde[K any](key Serde[K], w Windows) Serde[WindowedKey[K]] {
	switch {
	case w.calendar != nil:
		return plan.CalendarKeys(key, w.calendar)
	case w.kind == sessionWindows:
		return serde.Session(key)
	}
	return serde.Windowed(key, w.size)
}

// plan converts w to the form that is recorded in the plan.
func (w Windows) plan(onClose bool) *plan.Windows {
	p := &plan.Windows{
		Kind: w.name(), SizeMS: w.size.Milliseconds(), AdvanceMS: w.advance.Milliseconds(), GraceMS: w.grace.length.Milliseconds(), OnClose: onClose,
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
	}
	return cmp.Or(w.grace.complaint(), calendarComplaint(w.calendar))
}
