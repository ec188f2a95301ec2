package rollup

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// merger adds up the cells of all collectors for some of the groups, and emits the results when all have closed a window.
type merger struct {
	i        *run.Instance
	operator string
	next     *run.Outlet[string, Sample]
	// configured has the rules of the program. While the state is restored, rules has those with which it was saved.
	configured []*rule
	rules      []*mergedRule
	retired    []*mergedRule // see retire.go
	journal    journal
	head       mergerHead
	// reports has the last report of each collector, and unsaved the collectors whose rows are older.
	reports map[int64]*report
	unsaved map[int64]bool
	// ended has the series that still need a stale marker because they have got other labels or were removed.
	ended []ending
	// relabeled has the series of the current window if its rule relabels them.
	relabeled map[metric.Labels]bool
	// replaying is set while the journal is applied, whose results were emitted before.
	replaying bool
	recent    recent
}

type ending struct {
	labels metric.Labels
	time   int64
}

// mergerHead is the state that a merger writes at each commit.
type mergerHead struct {
	// Latest is the greatest end of a closed window that a collector has reported, of any rule.
	Latest int64
	// Partitions is the number of collectors.
	Partitions int64
	// Since has the time from which the windows of each length have got all cells, by the id of their rule.
	Since map[uint32]map[int64]int64
	place
}

// mergedRule is a rule in a merger.
type mergedRule struct {
	*rule
	groups map[metric.Labels]*mergedGroup
	// closed is the end of the last closed window. next is that of the first one that needs closing, or never.
	closed, next int64
	// limit is the time up to which all collectors have closed their windows.
	limit int64
	// written is the end of the last window with results. emitted has their number in the last window of each level.
	written int64
	emitted [maxLevels]int64
	// doubt is the last result of merger.doubt. conflict describes a group of the last window that has had a rival, or is "".
	doubt, conflict string
}

// mergedGroup is a group in a merger.
type mergedGroup struct {
	// cells are those that are not due yet.
	cells cells
	// levels has an element for each interval.
	levels []level
	// total has the increases of all cells. Its time is the end of the last window that has had one.
	total growth
	// needed is the end of the last window whose histogram was as coarse as that of the total.
	needed int64
	// bound is the spelling of the label le in the results, or "" for that of the group. otherBound is the one that cells can have.
	bound, otherBound string
	// regrouped is set from an edit that has changed the series of the group until its longest window begins after that.
	regrouped bool
}

// level is the current window of one length.
type level struct {
	cell cell
	// before is the total at its start. grown is set if late samples have been added to the total since then.
	before growth
	grown  bool
	// shown has the outputs that the last window had. Those that the next one lacks get a stale marker.
	shown outputSet
}

func newMerger(i *run.Instance, n *graph.Node, rules []*rule) *merger {
	m := &merger{i: i, operator: n.Name, next: run.Next[string, Sample](i, n), configured: rules,
		reports: map[int64]*report{}, unsaved: map[int64]bool{}, relabeled: map[metric.Labels]bool{}}
	m.journal.store = i.Ctx.Store(n.Store.Name)
	m.head.Since = map[uint32]map[int64]int64{}
	i.Register(m)
	return m
}

func newMergedRule(r *rule) *mergedRule {
	return &mergedRule{rule: r, groups: map[metric.Labels]*mergedGroup{}, next: never}
}

// rule returns the rule with an id, which can be retired, or nil.
func (m *merger) rule(id uint32) *mergedRule {
	for _, rules := range [...][]*mergedRule{m.rules, m.retired} {
		if i := slices.IndexFunc(rules, func(r *mergedRule) bool { return r.id == id }); i >= 0 {
			return rules[i]
		}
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
	if d.Int() == reportMessage {
		report, err := readReport(d)
		if err != nil {
			return run.Broken(m.i, m.operator, err)
		}
		m.reports[report.partition] = report
		m.unsaved[report.partition] = true
		m.head.Partitions = max(m.head.Partitions, report.partitions)
		m.follow(report)
		m.sumUpReports()
		return m.Punctuate()
	}
	r := m.rule(uint32(d.Int()))
	m.head.Latest = max(m.head.Latest, record.Time.UnixMilli())
	if r == nil { // it was removed, or a later version of the program has added it
		return nil
	}
	m.journal.changes = metric.AppendText(metric.AppendInts(m.journal.changes, cellsEntry), record.Value)
	return run.Broken(m.i, m.operator, r.addCells(d))
}

func (r *mergedRule) addCells(d *metric.Decoder) error {
	for d.More() {
		g := r.group(d.Text())
		bound := d.Text()
		c := readCell(d)
		if len(bound) > 0 && string(bound) != g.otherBound {
			g.otherBound = string(bound)
		}
		g.cells.at(c.due, c.end).merge(&c)
		r.next = min(r.next, r.windowEnd(max(c.due, r.closed+1)))
	}
	return d.End()
}

// sumUpReports updates what the rules know from the reports of all collectors.
func (m *merger) sumUpReports() {
	if int64(len(m.reports)) < max(1, m.head.Partitions) {
		return
	}
	for _, r := range m.rules {
		r.limit = never
		for _, report := range m.reports {
			if own := report.rules[r.id]; own != nil {
				r.limit = min(r.limit, own.closed)
			} else {
				r.limit = min(r.limit, report.watermark)
			}
		}
		if doubt := m.doubt(r); doubt != r.doubt {
			r.doubt = doubt
			if doubt != "" {
				m.i.Ctx.Warn(m.operator, fmt.Errorf("rule %s: %s", r.Name, doubt))
			}
		}
	}
}

// Follow implements run.Timed. Only the reports of the collectors close windows.
func (m *merger) Follow(int64) {}

// Hold implements run.Timed.
func (m *merger) Hold(input plan.Watermark) plan.Watermark {
	for _, r := range m.rules {
		input.Time = min(input.Time, r.next)
	}
	return input
}

// Punctuate implements run.Stateful.
func (m *merger) Punctuate() error {
	return m.i.Timers.WorkOff(func() (bool, error) {
		if err := cmp.Or(m.sendEnded(), m.endRetired()); err != nil {
			return false, err
		}
		var r *mergedRule
		for _, other := range m.rules {
			if other.next <= other.limit && (r == nil || other.next < r.next) {
				r = other
			}
		}
		if r == nil {
			return false, nil
		}
		end := r.next
		since := m.completeness(r)
		m.i.Ctx.Changed()
		m.journal.changes = since.append(metric.AppendInts(m.journal.changes, closeEntry, int64(r.id), end))
		if err := m.closeAt(r, end, since); err != nil {
			return true, err
		}
		m.explainGap(r, since.levels[0])
		if since.version == never && since.levels[0] != never {
			m.i.Ctx.Warn(m.operator, fmt.Errorf("the processes have different series for rule %s, so its totals can count too much or too little: "+
				"give all the same rules", r.Name))
		}
		return true, m.sendEnded()
	})
}

// sendEnded emits the stale markers of ended.
func (m *merger) sendEnded() error {
	for _, e := range m.ended {
		m.i.Ctx.Changed()
		if err := m.send(e.labels, Sample{Stale: true}, e.time, e.time); err != nil {
			return err
		}
	}
	m.ended = nil
	return nil
}

// explainGap says why the window that has just closed, or the one before, has no results.
func (m *merger) explainGap(r *mergedRule, since int64) {
	switch start := r.closed - r.every[0]; {
	case since == never:
		m.i.Ctx.Warn(m.operator, fmt.Errorf("rule %s has no results for %s, because not all processes had it then: give all the same rules", r.Name, plan.TimeText(r.closed)))
	case since > r.every[0] && start == r.windowEnd(since):
		m.i.Ctx.Warn(m.operator, fmt.Errorf("the results of rule %s every %s begin at %s, because they are new or the topic lacks earlier samples",
			r.Name, intervalText(r.Every[0]), plan.TimeText(r.closed)))
	}
}

// closeAt closes the windows of a rule with one end.
func (m *merger) closeAt(r *mergedRule, end int64, since *completeness) error {
	r.closed = end
	r.next = never
	r.conflict = ""
	clear(m.relabeled)
	for i, every := range r.every {
		if end%every == 0 {
			r.emitted[i] = 0
		}
	}
	longest := r.every[len(r.every)-1]
	for labels, g := range r.groups {
		g.restartTotal(since.totals)
		m.respell(r, labels, g, g.takeCells(r.every, end, since.totals))
		rival := m.rival(r, labels)
		if rival != nil {
			r.conflict = fmt.Sprintf("its results for %.300s are left out, because rule %s has the same series: "+
				"give them another name, or select each series in only one rule", labels.String(), rival.Name)
		}
		for i := 0; i < len(g.levels) && end%r.every[i] == 0; i++ {
			if rival != nil {
				g.levels[i].shown = 0 // a stale marker would end the series of the other rule
			} else if err := m.emitWindow(r, i, labels, g, since); err != nil {
				return err
			}
			g.levels[i] = level{before: g.total, shown: g.levels[i].shown}
		}
		g.regrouped = g.regrouped && end/longest*longest < since.version
		switch {
		case slices.ContainsFunc(g.levels, func(l level) bool { return l.shown != 0 || l.cell.end != 0 || l.grown }):
			r.next = end + r.every[0]
		case len(g.cells) > 0:
			r.next = min(r.next, r.windowEnd(g.cells.first()))
		case end-g.total.time > forgetAfter && !g.regrouped:
			delete(r.groups, labels)
		}
	}
	return nil
}

// takeCells adds the cells that are due at an end to the total, and to the windows that contain theirs. It returns how they spell the bound.
// The total has only the windows after totalsSince.
func (g *mergedGroup) takeCells(every []int64, end, totalsSince int64) (used kind) {
	for g.cells.first() <= end {
		c := g.cells.take()
		if c.end > totalsSince {
			g.addToTotal(&c, end)
		}
		g.total.time = end
		used |= c.bounds
		g.regrouped = g.regrouped || c.regrouped
		for i, length := range every {
			l := &g.levels[i]
			windowEnd := (end + length - 1) / length * length
			if c.end > windowEnd-length {
				l.cell.end = windowEnd
				l.cell.merge(&c)
			} else if c.increase > 0 || (c.histogram != nil && c.histogram.Count > 0) {
				l.grown = true
			}
		}
	}
	return used
}

// addToTotal adds the increase of a cell to the running total, in the window with an end.
func (g *mergedGroup) addToTotal(c *cell, end int64) {
	total := &g.total
	h := c.histogram
	if h != nil && total.histogram != nil && h.Count > 0 && !metric.SameBounds(h, total.histogram) {
		total.histogram = nil // a reset, because the total would otherwise keep only the shared bounds for ever
	}
	bothHistograms := h != nil && total.histogram != nil
	if bothHistograms && (swallows(total.histogram.Count, h.Count) || swallows(total.histogram.Sum, h.Sum)) {
		total.histogram = nil
	}
	if swallows(total.value, c.increase) {
		total.value = 0
	}
	if total.time < end && g.regainsResolution(c) {
		total.histogram = nil
	}
	*total = growth{end, total.value + c.increase, metric.Add(total.histogram, c.histogram)}
	if h != nil && h.Count > 0 && !isFiner(h, total.histogram) {
		g.needed = end
	}
}

// regainsResolution reports whether the histogram of the total starts again with that of a window. One coarse sender would otherwise
// lower its resolution for ever. PromQL takes a finer layout for a reset. That loses the observations since the last result, so it
// waits until the longest window has shown all of them.
func (g *mergedGroup) regainsResolution(c *cell) bool {
	h := c.histogram
	total := g.total.histogram
	longest := &g.levels[len(g.levels)-1]
	isShown := !longest.grown && (longest.cell.histogram == nil || longest.cell.histogram.Count == 0)
	return h != nil && total != nil && h.Count > 0 && isFiner(h, total) && c.due-g.needed > forgetAfter && isShown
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
