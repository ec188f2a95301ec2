package rollup

import (
	"maps"
	"slices"
)

// This file finalizes the totals of a removed rule.
//
// Suppose that a rule is removed at 12:00:50, either so that its counters pass through again, or because another rule
// takes them over. Its totals were last emitted at 12:00, and whatever replaces them counts from 12:00:50. The growth
// in between belongs to windows that will never close. So collectors send the rule's open cells immediately. A merger
// keeps the rule until all collectors have dropped it, and then emits a final sample for each total, followed by a
// stale marker.
//
// These samples are dated just after the watermark, because another rule may continue the same series with its next
// window.

// sendRetired sends the cells of removed rules, and releases their holds. These cells aren't stored, so it must run
// before the next flush. The accompanying report tells the mergers that the released windows are incomplete.
func (c *collector) sendRetired() error {
	if len(c.retired) == 0 {
		return nil
	}
	c.out.begin(c.head.Clock+1, c.head.Watermark) // +1, because the mergers may already be done with the current Clock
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

// retire ends all of a removed rule's results, except for its totals.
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

// endRetired emits the final samples for removed rules whose cells have all arrived. If some process keeps running a
// removed rule, it eventually stops waiting.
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

// endTotals emits the final samples for a group's totals.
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
