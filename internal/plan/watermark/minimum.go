package watermark

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// Minimum combines the watermarks of several parts, such as an operator's inputs or a repartition topic's writers. It
// never decreases. Create it with [NewMinimum].
type Minimum struct {
	parts []plan.Watermark
	// remembered holds each part's time at the last call to SkipIdle.
	remembered []int64
	value      plan.Watermark
	greatest   int64 // the maximum time over all parts
}

// NewMinimum returns a Minimum that starts at the given time. Its parts have no watermarks yet.
func NewMinimum(time int64, parts int) Minimum {
	m := Minimum{value: plan.Watermark{Time: time}, greatest: plan.NoTime}
	m.Grow(parts)
	return m
}

// Grow adds parts until there are n. The minimum stands still until they have caught up.
func (m *Minimum) Grow(n int) {
	for len(m.parts) < n {
		m.parts = append(m.parts, plan.Watermark{Time: plan.NoTime})
		m.remembered = append(m.remembered, plan.NoTime)
	}
}

// Value returns the combined watermark. It is busy if any part is.
func (m *Minimum) Value() plan.Watermark { return m.value }

// Skipping returns the combined watermark for a caller that uses SkipIdle. Unlike Value, it is also busy while it
// trails any part, because SkipIdle can then advance it without new records.
func (m *Minimum) Skipping() plan.Watermark {
	w := m.value
	w.Busy = w.Busy || w.Time < m.greatest
	return w
}

// Set updates a part's watermark. It ignores a decrease in time, because a restarted task can repeat old watermarks.
func (m *Minimum) Set(part int, w plan.Watermark) {
	w.Time = max(w.Time, m.parts[part].Time)
	if w == m.parts[part] {
		return
	}
	m.parts[part] = w
	m.greatest = max(m.greatest, w.Time)
	least := w.Time
	busy := false
	expects := false
	due := int64(0)
	for _, p := range m.parts {
		least = min(least, p.Time)
		busy = busy || p.Busy
		expects = expects || p.Expects
		due = plan.EarlierDue(due, p.Due)
	}
	m.value = plan.Watermark{Time: max(m.value.Time, least), Busy: busy, Expects: expects, Due: due}
}

// SkipIdle advances the watermark to the minimum over the active parts, or to the maximum if all parts are idle. It
// never passes a result that a part is still holding. It reports whether the watermark has moved.
//
// It uses the parts' times from the previous call, and idle must describe a moment after that call. Newer times
// aren't safe: a producer may just have written to all parts, and the idle part's records may still be in flight.
func (m *Minimum) SkipIdle(idle func(part int) bool) bool {
	if len(m.parts) == 0 {
		return false
	}
	time := int64(math.MaxInt64)
	for i, p := range m.parts {
		if p.Busy || !idle(i) {
			time = min(time, m.remembered[i])
		}
	}
	if time == math.MaxInt64 {
		time = slices.Max(m.remembered)
	}
	if m.value.Due != 0 {
		time = min(time, m.value.Due-1)
	}
	for i, p := range m.parts {
		m.remembered[i] = p.Time
	}
	moves := time > m.value.Time
	m.value.Time = max(m.value.Time, time)
	return moves
}
