package watermark

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/mutant"
)

// Minimum combines the watermarks of several parts: the inputs of an operator, or the writers of a repartition topic. It
// never goes back. Create it with [NewMinimum].
type Minimum struct {
	parts []plan.Watermark
	// remembered has the times of the parts at the last call of SkipIdle.
	remembered []int64
	value      plan.Watermark
	greatest   int64 // of the times of the parts
}

// NewMinimum returns a minimum that starts at a time, and whose parts have promised nothing yet.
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

// Skipping is Value for an owner that calls SkipIdle. The watermark is also busy while it is behind one of its parts, because
// SkipIdle will move it there even if no further record comes.
func (m *Minimum) Skipping() plan.Watermark {
	w := m.value
	w.Busy = w.Busy || w.Time < m.greatest
	return w
}

// Parts returns the watermarks of the parts. The caller must not change them.
func (m *Minimum) Parts() []plan.Watermark { return m.parts }

// Set takes the next watermark of a part. An earlier time has no effect: a task that starts again can repeat old promises.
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
	if mutant.Is(mutant.GreatestWatermark) {
		least = w.Time
	}
	m.value = plan.Watermark{Time: max(m.value.Time, least), Busy: busy, Expects: expects, Due: due}
}

// SkipIdle moves the minimum past the parts that are idle: to the least time of the others, or to the greatest time if all
// are idle. It stops at the first result that a part still holds. It reports whether the minimum has moved.
//
// It uses the times that the parts had at the previous call, and idle must describe a moment after that call. A newer time
// could come from records that were written together with new records of an idle part, which are still under way.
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
