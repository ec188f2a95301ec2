package window

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// Resend implements [run.WindowSource].
func (s *storedWindows) Resend(r *run.Resender, previous plan.Store, from []byte, stop func(key []byte) bool) error {
	ends := func(key []byte) bool {
		w, _, isWindow := s.windows.SplitKey(key)
		hasCaughtUp := r.InOrder && (!isWindow || s.isOpen(w))
		return hasCaughtUp || stop(key)
	}
	partialUntil, hasPartial := s.I.PartialUntil(s.node)
	r.LacksWindows = hasPartial || r.FrozenUntil > 0 || s.clock.Cutoff() >= 0
	r.AreSameWindow = s.areSameWindow
	cell := s.Cells.NewEntry().Cell
	return s.EachPair(previous, s.skipExpired(from, s.clock.Cutoff()), ends, func(key, was, now []byte) error {
		w, raw, isWindow := s.windows.SplitKey(key)
		isPartial := hasPartial && w.Start <= partialUntil
		keepsResult := isPartial || s.closes(w) <= r.FrozenUntil
		if !isWindow || (keepsResult && !r.IsSurveying()) {
			return nil
		}
		// An open window can have a provisional row. But if a span has just closed, its row may not be stored yet.
		isGone := now == nil && !s.hasSpans()
		if s.isOpen(w) && s.node.Final() && !isGone {
			return nil
		}
		timestamp, err := stores.LatestTimestamp(was, now)
		if err := cmp.Or(err, s.Cells.DecodeKey(cell, raw)); err != nil {
			return s.Broken(err)
		}
		r.NextWindow(key)
		resent := resentWindow{s, r, cell, w, timestamp}
		switch {
		case !r.IsSurveying():
			return resent.send(was, now)
		case keepsResult && previous != nil: // the output keeps the previous result, so that one counts as current
			return resent.survey(was, was)
		}
		return resent.survey(was, now)
	})
}

// areSameWindow implements [run.Resender.AreSameWindow]. A session's key changes as it grows, but one key's sessions never overlap.
func (s *storedWindows) areSameWindow(a, b []byte) bool {
	if !s.windows.Sessions {
		return bytes.Equal(a, b)
	}
	first, firstKey, _ := s.windows.SplitKey(a)
	second, secondKey, _ := s.windows.SplitKey(b)
	return bytes.Equal(firstKey, secondKey) && first.Start <= second.End && second.Start <= first.End
}

// isOpen reports whether a window's stored row can still change. A fixed window is stored as it closes, but a session or a
// sliding window only at the next flush.
func (s *storedWindows) isOpen(w run.Window) bool {
	if s.hasSpans() {
		return s.closes(w) > s.clock.Stored
	}
	return s.closes(w) > s.clock.Time
}

func (s *storedWindows) hasSpans() bool { return s.windows.Sessions || s.windows.Sliding }

// closes returns the event time at which a window closes.
func (s *storedWindows) closes(w run.Window) int64 {
	if s.hasSpans() {
		return w.End + s.windows.Closing + 1
	}
	return w.End + s.windows.Grace
}

// resentWindow is one key's window on its way to a keyed output.
type resentWindow struct {
	*storedWindows
	resender *run.Resender
	// cell holds the key.
	cell      stores.AnyCell
	window    run.Window
	timestamp int64
}

// survey notes the output's rows for the previous row was and the current row now. A missing row is nil.
func (w resentWindow) survey(was, now []byte) error {
	if was != nil && !w.resender.Refilters { // otherwise today's functions don't tell what the output has received
		if err := w.resender.Survey(false, w.emitter(was)); err != nil {
			return err
		}
	}
	if now == nil {
		return nil
	}
	return w.resender.Survey(true, w.emitter(now))
}

// send replaces the results of the row was with those of the row now. A missing row is nil.
func (w resentWindow) send(was, now []byte) error {
	if now != nil {
		if _, err := w.Decode(w.cell, now); err != nil {
			return w.Broken(err)
		}
		if err := w.emitter(now)(); err != nil {
			return err
		}
	}
	if was == nil && w.resender.Refilters {
		was = now
	}
	if was == nil {
		return nil
	}
	byValue, err := w.resender.Retract(w.emitter(was))
	if err != nil || byValue.Failure == nil {
		return err
	}
	// The previous value has another type. A tombstone needs no value, but doesn't get past a Map.
	for _, standIn := range [][]byte{nil, now, zeroValue} {
		if retraction, err := w.resender.Retract(w.emitter(standIn)); err != nil || retraction.Arrived {
			return err
		}
	}
	if now == nil {
		w.I.Ctx.Warn(w.Operator, fmt.Errorf("the output keeps an outdated row for key %s and the window from %s, which you must delete by hand, "+
			"because the program can't compute the row's key from its previous value: %w", w.Cells.KeyText(w.cell), plan.TimeText(w.window.Start), byValue.Failure))
	}
	return nil
}

// zeroValue stands for a row with the zero value. A real row is never empty, because it has a timestamp.
var zeroValue = []byte{}

// emitter returns a function that emits a row as the window's result, or a tombstone if row is nil. It decodes the
// row anew, because a function downstream may have modified the value.
func (w resentWindow) emitter(row []byte) func() error {
	return func() error {
		w.Cells.ClearValue(w.cell)
		if len(row) > 0 {
			if _, err := w.Decode(w.cell, row); err != nil {
				return err
			}
		}
		return w.emitAny(w.cell, w.window, row != nil, w.timestamp)
	}
}
