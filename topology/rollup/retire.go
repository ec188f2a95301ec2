package rollup

import (
	"maps"
	"slices"
)

// This file ends the totals of a rule that an edit has removed.
//
// Suppose that a rule is removed at 12:00:50, so that its counters pass through again, or because another rule takes them over. The last
// result of its totals is from 12:00, and whatever follows counts from 12:00:50. The growth in between is in windows that will never
// close. So a collector sends its open cells of such a rule at once. A merger keeps the rule until no collector has it any more,
// and then gives each total a last sample with all growth, and a stale marker.
//
// These samples follow the watermark at once, because another rule can continue the same series with its next window.

// sendRetired sends the cells of the rules that edit has removed, and ends their holds. They are not in the store, so it must precede
// the next flush. The report tells the mergers that the released windows are incomplete.
func (c *collector) sendRetired() error {
	if len(c.retired) == 0 {
		return nil
	}
	c.out.begin(c.head.Clock+1, c.head.Watermark) // the mergers may have applied the messages up to the Clock
	for _, r := range c.retired {
		for _, g := range r.groups {
			if err := c.out.add(r.id, groupUpdate{labels: g.labels, bound: g.bound, held: never, cells: g.cells}); err != nil {
				return err
			}
		}
		if err := c.out.flush(); err != nil {
			return err
		}
	}
	c.retired = nil
	return c.out.report(c.report())
}

// retire ends all results of a removed rule but its totals.
func (m *merger) retire(was *mergedRule) {
	if !was.has(Total) {
		m.carryOver(was, newMergedRule(&rule{}))
		return
	}
	totals := was.Rule
	totals.Outputs = []Output{Total}
	totals.Quantiles = nil
	r := newMergedRule(newRule(totals))
	m.carryOver(was, r)
	m.head.Retired[r.id] = m.head.Watermark
	m.retired = append(m.retired, r)
}

// endRetired emits the last samples of the removed rules that have got all cells. It does not wait for ever for a process that keeps a rule.
func (m *merger) endRetired() error {
	for i := len(m.retired) - 1; i >= 0; i-- {
		r := m.retired[i]
		end := m.head.Retired[r.id]
		hasRule := func(from *report) bool { return from.rules[r.id] != nil }
		if m.head.Latest-end <= forgetAfter && slices.ContainsFunc(slices.Collect(maps.Values(m.reports)), hasRule) {
			continue
		}
		m.i.Ctx.Changed()
		m.retired = slices.Delete(m.retired, i, i+1)
		delete(m.head.Retired, r.id)
		m.journal.outdated = true
		for _, g := range r.groups {
			if err := m.endTotals(r, g, end); err != nil {
				return err
			}
		}
	}
	return nil
}

// endTotals emits the last samples of the totals of a group.
func (m *merger) endTotals(r *mergedRule, g *mergedGroup, end int64) error {
	for _, c := range g.cells {
		g.addToTotal(&c, end)
	}
	for i := range g.levels {
		l, labels := &g.levels[i], r.labelsOf(&r.results[i][0], g.spelled())
		l.cell = cell{}
		l.grown = true
		now, before, _ := g.totalOf(l)
		samples := []Sample{before, now, {Stale: true}}
		if l.shown != 0 {
			samples = samples[1:]
		} else if g.total.amount() == l.before.amount() {
			continue
		}
		for j, s := range samples {
			if err := m.send(labels, s, end+endOffset+int64(j), end); err != nil {
				return err
			}
		}
	}
	return nil
}
