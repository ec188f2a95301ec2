package plan

import (
	"fmt"
	"hash/crc32"
	"time"
)

// Windows describes an operator's windows. Times are in milliseconds. Fields that don't apply to the Kind are 0.
type Windows struct {
	// Kind is "tumbling", "hopping", "sliding" or "session", or "join" for a join of streams. For calendar
	// windows it is the result of [Calendar.String].
	Kind string `json:"kind"`
	// SizeMS is the length of a window, or the time difference of sliding windows.
	SizeMS int64 `json:"size_ms,omitempty"`
	// AdvanceMS is the time between the starts of two tumbling or hopping windows.
	AdvanceMS int64 `json:"advance_ms,omitempty"`
	// BeforeMS and AfterMS limit how much earlier or later the partner of a record may be.
	BeforeMS int64 `json:"before_ms,omitempty"`
	AfterMS  int64 `json:"after_ms,omitempty"`
	// GapMS is the time without records that ends a session.
	GapMS int64 `json:"gap_ms,omitempty"`
	// GraceMS is how long after its end a window accepts late records.
	GraceMS int64 `json:"grace_ms"`
	// OnClose is set if each result is emitted once, when its window closes. In a join, this applies to unmatched
	// records.
	OnClose bool `json:"on_close,omitempty"`
	// Sliced is set if the store has slices of time, from which the windows are merged. See package slicing.
	Sliced bool `json:"sliced,omitempty"`
	// IdleMS is the time without records after which windows close by the clock.
	IdleMS int64 `json:"idle_ms,omitempty"`
	// Calendar is set for calendar windows, except in a manifest that was decoded.
	Calendar *Calendar `json:"-"`
}

// The values of [Windows.Kind] for windows whose bounds depend on the records.
const (
	SlidingWindows = "sliding"
	SessionWindows = "session"
	JoinWindows    = "join"
)

// String returns a description such as "hopping 1m0s every 10s".
func (w *Windows) String() string {
	if w == nil {
		return "no windows"
	}
	switch {
	case w.Kind == JoinWindows:
		return fmt.Sprintf("join within %v before and %v after", duration(w.BeforeMS), duration(w.AfterMS))
	case w.GapMS != 0:
		return fmt.Sprintf("%s gap %v", w.Kind, duration(w.GapMS))
	case w.SizeMS == 0: // calendar windows
		return w.Kind
	case w.AdvanceMS != 0 && w.AdvanceMS != w.SizeMS:
		return fmt.Sprintf("%s %v every %v", w.Kind, duration(w.SizeMS), duration(w.AdvanceMS))
	}
	return fmt.Sprintf("%s %v", w.Kind, duration(w.SizeMS))
}

// PartialUntil returns the latest window start that may be missing records, for a store that a deploy added at event
// time began.
func (w *Windows) PartialUntil(began int64) int64 {
	return began + max(w.GapMS, w.BeforeMS, w.AfterMS)
}

// Reach returns the last millisecond of the last window that contains an event time. A session can grow beyond it.
func (w *Windows) Reach(eventTime int64) int64 {
	switch {
	case w.Calendar != nil:
		return w.Calendar.Window(eventTime).End - 1
	case w.AdvanceMS > 0:
		return eventTime - eventTime%w.AdvanceMS + w.SizeMS - 1
	}
	return w.PartialUntil(eventTime) + w.SizeMS
}

// AcceptsUntil returns the greatest partition time at which a record with an event time isn't late.
func (w *Windows) AcceptsUntil(eventTime int64) int64 {
	if isFixed := w.Calendar != nil || w.AdvanceMS > 0; isFixed {
		return w.Reach(eventTime) + w.GraceMS
	}
	return eventTime + w.GraceMS
}

// LastEnd returns the greatest window end that isn't after a time. Sessions, sliding windows and joins can end at any time.
func (w *Windows) LastEnd(time int64) int64 {
	switch {
	case time < 0:
		return NoTime
	case w.Calendar != nil:
		return w.Calendar.Window(time).Start
	case w.AdvanceMS == 0:
		return time
	case time < w.SizeMS:
		return NoTime
	}
	return time - (time-w.SizeMS)%w.AdvanceMS
}

// NextEnd returns the first window end after time.
func (w *Windows) NextEnd(time int64) int64 {
	switch {
	case w.Calendar != nil:
		return w.Calendar.Window(max(0, time)).End
	case w.AdvanceMS == 0:
		return time + 1
	}
	return max(w.SizeMS, w.LastEnd(time)+w.AdvanceMS)
}

// GracesOf returns a checksum of the settings that decide when a plan's windows close. It is 0 if the plan has
// neither grace periods nor rebuilt windows. Tasks ignore watermarks that were committed with a different checksum.
//
// Suppose that one-minute windows with 30 minutes of grace are summed into hours in another task. At watermark 13:10,
// only the minutes up to 12:40 have been emitted. A program without grace would take that watermark to mean that the
// hour is complete. Likewise, a rebuilt store can have open windows that the app's watermark has already passed.
func GracesOf(subs []SubTopology) (sum uint32) {
	for _, sub := range subs {
		rebuilds := map[string]string{}
		for _, spec := range sub.Stores {
			rebuilds[spec.Name] = spec.Rebuild
		}
		for _, o := range sub.Operators {
			if o.Windows != nil && (o.Windows.GraceMS != 0 || rebuilds[o.Store] != "") {
				sum += crc32.ChecksumIEEE(fmt.Append(nil, o.Store, " ", o.Windows.GraceMS, rebuilds[o.Store]))
			}
		}
	}
	return sum
}

func duration(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
