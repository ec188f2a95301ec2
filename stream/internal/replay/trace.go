package replay

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/serde"
)

// span is what a result needs of the records at one place in the topology.
type span struct {
	// It depends on the records with event times from first to last, or on the fact that there are none.
	first, last int64
	// closes is the watermark at which it is emitted, or 0 if it does not wait for one.
	closes int64
	// window is the one in the key of the result, until the span has passed the operator that made it.
	window *serde.Window
}

// extent is what a result needs of the input topics, and what they have.
type extent struct {
	first, last, closes int64
	// cut is set if it depends on records that the replay does not have.
	cut bool
	// newest and passed are those of the inputs whose records flow into it, see [input].
	newest, passed int64
}

// extent returns the extent of a result with a timestamp. window is that of its key, or nil.
func (o *output) extent(timestamp int64, window *serde.Window) extent {
	e := extent{first: timestamp, last: timestamp, newest: earliest, passed: latest}
	for _, n := range o.writers {
		n.trace(span{first: timestamp, last: timestamp, window: window}, true, &e)
	}
	return e
}

// trace follows a result back from an operator to the inputs, and widens its span on the way. For example, a count of the hour
// from 12:00 with the timestamp 12:40 and a grace of five minutes depends on the records from 12:00 to 12:59:59.999, and closes at
// 13:05. If these come from a join within a minute, it depends on their input from 11:59.
//
// A span may be too wide, which makes a result not comparable. It must not be too narrow, because that reports a difference that
// does not exist. Each operator declares how far back it looks.
func (n *node) trace(s span, flows bool, e *extent) {
	s = n.widen(s)
	if in := n.input; in != nil {
		e.cut = e.cut || max(s.first, earliest) < in.since
		e.last = max(e.last, s.last)
		if flows {
			e.first = min(e.first, s.first)
			e.closes = max(e.closes, s.closes)
			e.newest = max(e.newest, in.newest)
			e.passed = min(e.passed, in.passed)
		}
	}
	if len(n.stores) > 0 { // a processor behind any other input can have written them
		e.cut = e.cut || slices.ContainsFunc(n.graph.inputs, func(in *input) bool { return in.since > earliest })
	}
	for _, before := range n.flows {
		before.trace(s, flows, e)
	}
	for _, table := range n.tables {
		table.trace(span{first: s.first, last: s.last}, false, e)
	}
}

// widen returns the span at the input of the operator for one at its output.
func (n *node) widen(s span) span {
	switch {
	case n.Past == prop.InWindows:
		s = widenByWindows(s, n.Windows)
	case n.Past == prop.OwnResults:
		s.first -= n.Windows.SizeMS
	case n.Past == prop.AllPast:
		s.first = earliest
		if n.Final() || n.HasTimers() {
			s.closes = max(s.closes, s.last+1)
		}
	case n.Holds == prop.HoldsUnmatched:
		s.last += n.WaitMS
		s.closes = max(s.closes+n.WaitMS, s.last+1)
	case n.Holds == prop.HoldsUpdates:
		s.closes = max(s.closes, s.last+1) + n.WaitMS
		return s
	default:
		return s
	}
	s.window = nil
	return s
}

func widenByWindows(s span, w *plan.Windows) span {
	waits := w.OnClose || s.closes > 0
	key := s.window
	switch {
	case w.Kind == plan.SessionWindows:
		s.first = earliest
		if key != nil { // a session can be of any length
			s.first = key.Start - w.GapMS
			s.last = key.End
		}
		s.last += w.GapMS
		s.closes += w.GapMS
	case w.Kind == plan.SlidingWindows && key != nil && key.End-key.Start == w.SizeMS:
		// The window exists because of a record at its end, or one just before its start.
		s.first = key.Start - 1
		s.last = key.End
		s.closes += w.SizeMS
	case w.Kind == plan.SlidingWindows, w.Kind == plan.JoinWindows:
		reach := max(w.SizeMS+1, w.BeforeMS, w.AfterMS)
		s.first -= reach
		s.last += reach
		s.closes += reach
	default:
		if key != nil && key.End-key.Start == w.SizeMS && key.Start <= s.first && s.last < key.End { // it is one of several hopping windows
			s.first = key.Start
			s.last = key.End - 1
		} else {
			s.first = firstStart(w, s.first)
			s.last = lastEnd(w, s.last) - 1
		}
		if s.closes > 0 {
			s.closes = lastEnd(w, s.closes-1)
		}
	}
	s.closes = max(s.closes, s.last+1) + w.GraceMS
	if !waits {
		s.closes = 0
	}
	return s
}

// firstStart returns the start of the first tumbling, hopping or calendar window that has a time.
func firstStart(w *plan.Windows, time int64) int64 {
	switch {
	case time <= 0:
		return time
	case w.Calendar != nil:
		return w.Calendar.Window(time).Start
	case time < w.SizeMS:
		return 0
	}
	return ((time-w.SizeMS)/w.AdvanceMS + 1) * w.AdvanceMS
}

// lastEnd returns the end of the last such window.
func lastEnd(w *plan.Windows, time int64) int64 {
	if w.Calendar != nil {
		return w.Calendar.Window(time).End
	}
	return time - time%w.AdvanceMS + w.SizeMS
}
