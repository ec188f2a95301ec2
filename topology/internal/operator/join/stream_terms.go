package join

import (
	"encoding/json"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// A stream join keeps its store when a deploy changes its window or its kind. Suppose that a left join of orders and
// payments goes from 10 to 60 minutes at 12:00:
//
//   - An unpaid order from 11:40 has been emitted. It is closed, and stays so although its new window ends at 12:40.
//   - The store may have lost the payments before 11:50, so it doesn't cover the new window of an order from 12:30. The
//     orders before 12:50 therefore keep the window of 10 minutes.
//
// In the opposite direction, an order from 11:40 is still waiting, although its new window has ended. The join sets its clock
// back to that deadline, so that the order's timer fires like any other. But the operators downstream have reached 12:00, so the
// result takes that turn.
//
// The clock is all that shows which unmatched records have been emitted, and it can only be read together with the terms under
// which it has advanced. So the store records those terms, and each task converts when it finds other terms than its own.

// termsHistory is what a store remembers about the changes of its join. It is stored as JSON under termsKey, in the same
// commit as the clock row. A store whose terms have never changed has no such row.
type termsHistory struct {
	// Terms are those under which the clock has last advanced.
	Terms plan.JoinTerms `json:"terms"`
	// FirstOpen and SecondOpen are the earliest timestamps in each stream whose windows were open at all changes. An earlier
	// record gets no further result.
	FirstOpen  int64 `json:"first_open"`
	SecondOpen int64 `json:"second_open"`
	// Covered is the timestamp from which the second stream's records have outlasted all changes.
	Covered int64         `json:"covered"`
	Limits  []windowLimit `json:"limits,omitempty"`
}

// windowLimit confines the first stream's records before the timestamp Until to a former window.
type windowLimit struct {
	Until  int64 `json:"until"`
	Before int64 `json:"before"`
	After  int64 `json:"after"`
}

var termsKey = statekey.WindowKey(nil, stores.ClockRowStart, []byte{'t'})

// window returns how much earlier and later the partners of one of the first stream's records may be.
func (h *termsHistory) window(timestamp int64) (before, after int64) {
	before, after = h.Terms.BeforeMS, h.Terms.AfterMS
	for _, limit := range h.Limits {
		if timestamp < limit.Until {
			before, after = min(before, limit.Before), min(after, limit.After)
		}
	}
	return before, after
}

// pairs reports whether a record of the first stream and one of the second are partners, given their timestamps.
func (h *termsHistory) pairs(first, second int64) bool {
	before, after := h.window(first)
	return first-before <= second && second <= first+after
}

// end returns the latest timestamp for which a record waits. isSecond is set for the second stream.
func (h *termsHistory) end(timestamp int64, isSecond bool) int64 {
	if isSecond {
		return timestamp + max(h.Terms.BeforeMS, 0)
	}
	_, after := h.window(timestamp)
	return timestamp + max(after, 0)
}

// wasClosed reports whether a record's window had already closed when the terms changed.
func (h *termsHistory) wasClosed(timestamp int64, isSecond bool) bool {
	if isSecond {
		return timestamp < h.SecondOpen
	}
	return timestamp < h.FirstOpen
}

// change switches to other terms. The windows that end before closed have closed. The store has received the records from
// the timestamp began on, and none is later than newest.
func (h *termsHistory) change(next plan.JoinTerms, closed, began, newest int64) {
	was := h.Terms
	h.Terms = next
	h.SecondOpen = max(h.SecondOpen, closed-max(was.BeforeMS, 0))
	h.FirstOpen = max(h.FirstOpen, closed-max(was.AfterMS, 0))
	for _, limit := range h.Limits {
		h.FirstOpen = max(h.FirstOpen, min(limit.Until, closed-max(limit.After, 0)))
	}
	h.Covered = max(h.Covered, began, newest-was.BeforeMS)
	for i, limit := range h.Limits { // the store covers a narrower window sooner, but the records so far keep their windows
		h.Limits[i].Until = min(limit.Until, max(newest+1, h.Covered+max(next.BeforeMS, 0)))
	}

	limit := windowLimit{Before: was.BeforeMS, After: was.AfterMS}
	if next.AfterMS > was.AfterMS { // an earlier record may have passed over a partner that has already arrived
		limit.Until = max(began, newest-was.AfterMS)
	}
	if next.BeforeMS > was.BeforeMS {
		limit.Until = max(limit.Until, h.Covered+next.BeforeMS)
	}
	h.Limits = slices.DeleteFunc(append(h.Limits, limit), func(l windowLimit) bool { return l.Until <= h.FirstOpen })
}

// openTerms reads the store's history, and applies the program's terms to it. The clock must be open.
func (j *streamJoiner[K, A, B, R]) openTerms() error {
	own := j.node.Windows.JoinTerms(string(j.node.Kind))
	j.history.Terms = own
	change, isChanged := j.cache.I.JoinChange(j.node)
	if isChanged {
		j.history.Terms = change.First
	}
	row, found, err := j.cache.Store.Get(nil, termsKey)
	if found && err == nil {
		err = json.Unmarshal(row, &j.history)
	}
	if err != nil || j.history.Terms == own {
		return j.cache.Broken(err)
	}
	clock := &j.cache.Clock
	j.history.change(own, clock.Time-j.spec.Grace, change.MissedUntil+1, max(change.At, clock.Actual))
	if j.first.only != nil {
		clock.Rewind(j.deadline(j.history.FirstOpen, false))
	}
	if j.second.only != nil {
		clock.Rewind(j.deadline(j.history.SecondOpen, true))
	}
	j.hasNewTerms = true
	j.cache.I.Ctx.Changed()
	return nil
}

// keepsFormerKind reports whether an unmatched record must be dropped, as an earlier kind of join would have done. See
// [plan.FormerLag.FirstUnmatched].
func (j *streamJoiner[K, A, B, R]) keepsFormerKind(timestamp int64, isSecond bool) bool {
	if isSecond {
		return timestamp < j.former.SecondUnmatched
	}
	return timestamp < j.former.FirstUnmatched
}

// flushTerms stores the history if openTerms has changed it.
func (j *streamJoiner[K, A, B, R]) flushTerms() error {
	if !j.hasNewTerms {
		return nil
	}
	j.hasNewTerms = false
	row, _ := json.Marshal(j.history) // can't fail for plain data
	return j.cache.Broken(j.cache.Store.Put(termsKey, row, 0))
}
