package rollup

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// merger adds up the cells of all collectors for some of the groups, and emits the results when the watermark reaches them.
type merger struct {
	i         *run.Instance
	operator  string
	next      *run.Outlet[string, Sample]
	rules     []*mergedRule
	journal   journal
	head      mergerHead
	watermark int64
	// replaying is set while the journal is applied, whose results were emitted before.
	replaying bool
}

// mergerHead is the state that a merger writes at each commit.
type mergerHead struct {
	// Latest is the greatest end of a cell so far, of any rule.
	Latest int64
	// Since has the time after which the merger has kept all cells of a rule, by its id.
	Since map[uint64]int64
	// Collectors has the same for each of the Partitions.
	Partitions int64
	Collectors map[int64]map[uint64]int64
}

// mergedRule is a rule in a merger.
type mergedRule struct {
	*rule
	groups map[metric.Labels]*mergedGroup
	// closed is the end of the last closed window. next is that of the first one that needs closing, or never.
	closed, next int64
	// written is the end of the last window with results. results has their number in the last window of each level.
	written int64
	results [maxLevels]int64
}

// mergedGroup is a group in a merger.
type mergedGroup struct {
	// cells are those of the open windows of the shortest interval.
	cells cells
	// levels has an element for each interval.
	levels []level
	// total has the increases of all closed windows. Its end is that of the last one with a cell.
	total cell
	// needed is the end of the last window whose histogram was as coarse as that of the total.
	needed int64
}

type level struct {
	// cell has the closed parts of the current window. Its end is 0 if there are none.
	cell cell
	// shown has the outputs that the last window had. Those that the next one lacks get a stale marker.
	shown outputSet
}

func newMerger(i *run.Instance, n *graph.Node, rules []*rule) *merger {
	m := &merger{i: i, operator: n.Name, next: run.Next[string, Sample](i, n), watermark: plan.NoTime}
	m.journal.store, m.head.Collectors = i.Ctx.Store(n.Store.Name), map[int64]map[uint64]int64{}
	for _, r := range rules {
		m.rules = append(m.rules, &mergedRule{rule: r, groups: map[metric.Labels]*mergedGroup{}, next: never})
	}
	i.Register(m)
	return m
}

// rule returns the rule with an id, or nil.
func (m *merger) rule(id uint64) *mergedRule {
	if i := slices.IndexFunc(m.rules, func(r *mergedRule) bool { return r.id == id }); i >= 0 {
		return m.rules[i]
	}
	return nil
}

func (r *mergedRule) group(labels []byte) *mergedGroup {
	g := r.groups[metric.Labels(labels)]
	if g == nil {
		g = &mergedGroup{levels: make([]level, len(r.every))}
		r.groups[metric.Labels(labels)] = g
	}
	return g
}

// process takes a record of a collector.
func (m *merger) process(record *run.Record[string, []byte]) error {
	d := metric.NewDecoder(record.Value)
	if d.Int() == coverageMessage {
		partition, since := d.Int(), map[uint64]int64{}
		m.head.Partitions = max(m.head.Partitions, d.Int())
		for d.More() {
			id := d.Uint64()
			since[id] = d.Int()
		}
		m.head.Collectors[partition] = since
		return run.Broken(m.i, m.operator, d.End())
	}
	end, r := record.Time.UnixMilli(), m.rule(d.Uint64())
	switch m.head.Latest = max(m.head.Latest, end); {
	case r == nil: // it was removed, or a later version of the program has added it
		return nil
	case end <= r.closed: // only the first records of a partition can come after the others have stopped waiting for it
		m.i.DropLate(m.operator, false, end, end)
		return nil
	}
	m.journal.changes = metric.AppendText(metric.AppendInts(m.journal.changes, cellsEntry), record.Value)
	return run.Broken(m.i, m.operator, r.addCells(d))
}

func (r *mergedRule) addCells(d *metric.Decoder) error {
	for d.More() {
		labels, c := d.Text(), readCell(d)
		r.group(labels).cells.at(c.end).merge(&c, false)
		r.next = min(r.next, c.end)
	}
	return d.End()
}

// due returns the first window to close and its rule, or never.
func (m *merger) due() (end int64, of *mergedRule) {
	end = never
	for _, r := range m.rules {
		if r.next < end {
			end, of = r.next, r
		}
	}
	return end, of
}

// Follow implements run.Timed.
func (m *merger) Follow(watermark int64) { m.watermark = watermark }

// Hold implements run.Timed.
func (m *merger) Hold(input plan.Watermark) plan.Watermark {
	end, _ := m.due()
	return plan.Watermark{Time: min(input.Time, end), Busy: input.Busy}
}

// Punctuate implements run.Stateful.
func (m *merger) Punctuate() error {
	return m.i.Timers.WorkOff(func() (bool, error) {
		end, r := m.due()
		if end > m.watermark {
			return false, nil
		}
		since := m.completeSince(r)
		m.i.Ctx.Changed()
		m.journal.changes = metric.AppendInts(binary.LittleEndian.AppendUint64(metric.AppendInts(m.journal.changes, closeEntry), r.id), end, since)
		return true, m.closeAt(r, end, since)
	})
}

// completeSince returns the time after which the cells of a rule have all samples, or never.
func (m *merger) completeSince(r *mergedRule) int64 {
	since := m.head.Since[r.id]
	for partition := range m.head.Partitions {
		time, has := m.head.Collectors[partition][r.id]
		if !has {
			return never
		}
		since = max(since, time)
	}
	return since
}

// closeAt closes the windows of a rule with one end. Those that begin before since have no results.
func (m *merger) closeAt(r *mergedRule, end, since int64) error {
	r.closed, r.next = end, never
	for i, every := range r.every {
		if end%every == 0 {
			r.results[i] = 0
		}
	}
	for labels, g := range r.groups {
		var part cell // the window that has just closed, at one level after the other
		if g.cells.first() == end {
			part = g.cells.take()
			g.addToTotal(&part, r.every[0])
		}
		for i := range g.levels {
			l := &g.levels[i]
			if l.cell.merge(&part, true); part.end != 0 {
				l.cell.end = end
			}
			if end%r.every[i] != 0 {
				break
			}
			part, l.cell = l.cell, cell{}
			if err := m.emitWindow(r, i, labels, g, &part, end-r.every[i] >= since); err != nil {
				return err
			}
		}
		if slices.ContainsFunc(g.levels, func(l level) bool { return l.shown != 0 || l.cell.end != 0 }) {
			r.next = end + r.every[0]
		} else if r.next = min(r.next, g.cells.first()); len(g.cells) == 0 && end-g.total.end > forgetAfter {
			delete(r.groups, labels)
		}
	}
	switch {
	case m.replaying:
	case since == never:
		m.i.Ctx.Warn(m.operator, fmt.Errorf("rule %s has no results for %s, because not all processes had it then: give all the same rules", r.Name, plan.TimeText(end)))
	case since > 0 && end == since+r.every[0]:
		m.i.Ctx.Warn(m.operator, fmt.Errorf("the results of rule %s begin at %s, because it is new or the topic lacks earlier samples", r.Name, plan.TimeText(end)))
	}
	return nil
}

// addToTotal adds the increase of a window to the running total.
func (g *mergedGroup) addToTotal(c *cell, interval int64) {
	total := &g.total
	if c.end-interval-total.end > forgetAfter {
		*total = cell{}
	}
	if h := c.histogram; h != nil && total.histogram != nil && h.Count > 0 && !metric.SameBounds(h, total.histogram) {
		total.histogram = nil // a reset, because the total would otherwise keep only the shared bounds for ever
	}
	if h := c.histogram; h != nil && total.histogram != nil && (swallows(total.histogram.Count, h.Count) || swallows(total.histogram.Sum, h.Sum)) {
		total.histogram = nil
	}
	if swallows(total.increase, c.increase) {
		total.increase = 0
	}
	if g.regainsResolution(c) {
		total.histogram = nil
	}
	total.end, total.increase, total.histogram = c.end, total.increase+c.increase, metric.Add(total.histogram, c.histogram)
	if h := c.histogram; h != nil && h.Count > 0 && !isFiner(h, total.histogram) {
		g.needed = c.end
	}
}

// regainsResolution reports whether the histogram of the total starts again with that of a window. One coarse sender would otherwise
// lower its resolution for ever. PromQL takes a finer layout for a reset. That loses the observations since the last result, so it
// waits until the longest window has shown all of them.
func (g *mergedGroup) regainsResolution(c *cell) bool {
	h, total, unshown := c.histogram, g.total.histogram, g.levels[len(g.levels)-1].cell.histogram
	return h != nil && total != nil && h.Count > 0 && isFiner(h, total) && c.end-g.needed > forgetAfter && (unshown == nil || unshown.Count == 0)
}

// isFiner reports whether a histogram has a higher resolution or a narrower zero bucket than another one.
func isFiner(a, b *metric.Histogram) bool {
	return a.Schema > b.Schema || a.ZeroThreshold < b.ZeroThreshold
}

// swallows reports whether a total is so large that rounding would lose much of an increase. One counter that wraps around to 2^64
// is enough for that. The total then starts again at zero, which PromQL takes for a reset. Steady growth never gets there.
func swallows(total, increase float64) bool {
	return math.Abs(total) >= 1<<53 && increase != 0 && math.Abs(increase) < math.Abs(total)/(1<<40)
}
