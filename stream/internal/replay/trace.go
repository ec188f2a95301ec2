package replay

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/serde"
)

// span describes the records that a result depends on, at one point in the topology.
type span struct {
	// first and last bound the event times that the result depends on, inclusive. The absence of records in that range
	// matters too.
	first, last int64
	// closes is the watermark at which the result is emitted, or 0 if it is emitted immediately.
	closes int64
	// window is the window in the result's key. It is nil upstream of the operator that created the window.
	window *serde.Window
}

// extent describes the input that a result depends on, and how much of that input is available.
type extent struct {
	first, last, closes int64
	// cut is set if the result depends on records from before the replay's input.
	cut bool
	// newest is the maximum [input.newest] and passed the minimum [input.passed] among the inputs that flow into the
	// result.
	newest, passed int64
}

// extent returns the input that a result with the given timestamp depends on. window is the window in the result's
// key, or nil.
func (o *output) extent(timestamp int64, window *serde.Window) extent {
	e := extent{first: timestamp, last: timestamp, newest: earliest, passed: latest}
	var last []traced
	for _, n := range o.writers {
		last = append(last, traced{n, span{first: timestamp, last: timestamp, window: window}, true})
	}
	walk.From(last, func(at traced) []traced { return at.node.trace(at.span, at.flows, &e) })
	return e
}

// traced is a span at an operator's output. flows is false if the result only looks up the operator's records.
type traced struct {
	node  *node
	span  span
	flows bool
}

// trace follows a result one step upstream, and returns the spans at the operator's inputs. For example, an
// hourly count with timestamp 12:40 and five minutes of grace depends on the records from 12:00 to 12:59:59.999, and
// closes at 13:05. If those records come from a one-minute join, the count depends on the join's input from 11:59 on.
//
// A span that is too wide only makes a result incomparable. A span that is too narrow would cause false differences.
// Each operator declares how far back it looks.
func (n *node) trace(s span, flows bool, e *extent) (next []traced) {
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
	if len(n.stores) > 0 { // a processor fed by any other input may have written to the stores
		e.cut = e.cut || slices.ContainsFunc(n.graph.inputs, func(in *input) bool { return in.since > earliest })
	}
	for _, before := range n.flows {
		next = append(next, traced{before, s, flows})
	}
	for _, table := range n.tables {
		next = append(next, traced{table, span{first: s.first, last: s.last}, false})
	}
	return next
}

// widen converts a span at the operator's output to the corresponding span at its input.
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
			s.last = w.Reach(s.last)
		}
		if s.closes > 0 {
			s.closes = w.Reach(s.closes-1) + 1
		}
	}
	s.closes = max(s.closes, s.last+1) + w.GraceMS
	if !waits {
		s.closes = 0
	}
	return s
}

// firstStart returns the start of the first tumbling, hopping or calendar window that contains time.
func firstStart(w *plan.Windows, time int64) int64 {
	switch {
	case time <= 0:
		return time
	case w.Calendar != nil:
		return w.Calendar.Window(time).Start
	}
	return w.NextEnd(time) - w.SizeMS
}
