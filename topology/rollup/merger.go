package rollup

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// merger combines all collectors' cells for its share of the groups, and emits a result once every collector has
// closed the window.
//
// It works in steps. A step closes the earliest windows that are due, or if there are none, applies the next messages
// in the inbox. The steps depend only on the messages, and not on when they were received.
type merger struct {
	i        *run.Instance
	operator string
	next     *run.Outlet[string, Sample]
	// configured holds the running program's rules and limits. They replace rules and head.Limits only after the state
	// has been restored with its saved settings.
	configured settings
	rules      []*mergedRule
	retired    []*mergedRule // removed rules whose totals still need a final sample, see retire.go
	journal    journal
	head       mergerHead
	inbox      inbox
	// delivered is the Clock up to which the merger has received the messages of all collectors.
	delivered int64
	// reports has the last applied report of each collector.
	reports map[int64]*report
	// ended lists result series that were relabeled or removed, and still need a stale marker.
	ended []ending
	// relabeled collects the current window's relabeled results, to detect collisions.
	relabeled map[metric.Labels]bool
	// replaying is set while the journal is being replayed. It suppresses results and warnings, which were already
	// emitted before the restart.
	replaying bool
	recent    recent
}

type ending struct {
	labels metric.Labels
	time   int64
}

// mergerHead is the part of a merger's state that belongs to no group.
type mergerHead struct {
	Limits limits
	// Watermark and Latest are the lowest and highest watermarks that the collectors have reported.
	Watermark, Latest int64
	// Retired maps the ID of each removed rule to the time at which its totals end.
	Retired map[uint32]int64
	// Partitions is the number of collectors.
	Partitions int64
	// Since maps a rule ID and a window length to the time since which those windows have received all cells.
	Since map[uint32]map[int64]int64
	place
}

// mergedRule is a merger's state for one rule.
type mergedRule struct {
	*rule
	groups map[metric.Labels]*mergedGroup
	// complete records when the rule's results become complete, according to the collectors' reports.
	complete completeness
	// due has the groups whose next window can be closed, by that window's end.
	due map[int64][]*mergedGroup
	// earliestHold is a lower bound on the times at which groups are being held open, and limits the output watermark.
	// scheduleAll makes it exact. It is the constant [never] if no group is held.
	earliestHold int64
	// written is the end of the latest window with results. shown is the number of result series that haven't ended.
	written, shown int64
	// doubt is the rule's current warning. conflict describes a collision with another rule's results in the last window,
	// or is "".
	doubt, conflict string
}

func newMerger(i *run.Instance, n *graph.Node, configured settings) *merger {
	m := &merger{i: i, operator: n.Name, next: run.Next[string, Sample](i, n), configured: configured,
		inbox: inbox{}, reports: map[int64]*report{}, relabeled: map[metric.Labels]bool{}}
	m.journal.store = i.Ctx.Store(n.Store.Name)
	i.Register(m)
	return m
}

func newMergedRule(r *rule) *mergedRule {
	return &mergedRule{rule: r, groups: map[metric.Labels]*mergedGroup{}, due: map[int64][]*mergedGroup{}, earliestHold: never}
}

// rule returns the active or retired rule with the given ID, or nil.
func (m *merger) rule(id uint32) *mergedRule {
	for _, rules := range [...][]*mergedRule{m.rules, m.retired} {
		if i := slices.IndexFunc(rules, func(r *mergedRule) bool { return r.id == id }); i >= 0 {
			return rules[i]
		}
	}
	return nil
}

func (r *mergedRule) group(labels metric.Labels) *mergedGroup {
	g := r.groups[labels]
	if g == nil {
		g = &mergedGroup{labels: labels, levels: make([]level, len(r.every))}
		r.groups[labels] = g
	}
	return g
}

// process puts a collector's record into the inbox.
func (m *merger) process(record *run.Record[string, []byte]) error {
	d := metric.NewDecoder(record.Value)
	received := readMessage(d)
	if err := d.End(); err != nil {
		return run.Broken(m.i, m.operator, err)
	}
	m.journal.changes = received.append(metric.AppendInts(m.journal.changes, messageEntry))
	m.inbox.add(received)
	return nil
}

// Follow implements run.Timed. The input's watermark is the least Clock of the collectors.
func (m *merger) Follow(watermark int64) { m.delivered = watermark }

// Hold implements run.Timed.
func (m *merger) Hold(input plan.Watermark) plan.Watermark {
	input.Time = cmp.Or(m.head.Watermark, plan.NoTime)
	for _, r := range m.rules {
		input.Time = min(input.Time, r.earliestHold, r.firstDue())
	}
	if clock := m.inbox.earliest(); clock != never {
		input.Due = clock
	}
	return input
}

// Punctuate implements run.Stateful.
func (m *merger) Punctuate() error {
	return m.i.Timers.WorkOff(func() (bool, error) {
		if err := cmp.Or(m.sendEnded(), m.endRetired()); err != nil {
			return false, err
		}
		worked, err := m.step(m.delivered)
		if !worked || err != nil {
			return false, err
		}
		m.i.Ctx.Changed()
		m.journal.changes = metric.AppendInts(m.journal.changes, stepEntry)
		return true, m.sendEnded()
	})
}

// step closes the earliest windows that are due, or else applies the earliest messages up to a Clock. It reports whether there was work.
func (m *merger) step(clock int64) (worked bool, err error) {
	var earliest *mergedRule
	end := int64(never)
	for _, r := range m.rules {
		if due := r.firstDue(); due < end {
			earliest = r
			end = due
		}
	}
	if earliest != nil {
		return true, m.closeAt(earliest, end)
	}
	messages := m.inbox.take(clock)
	if len(messages) == 0 {
		return false, nil
	}
	return true, run.Broken(m.i, m.operator, m.apply(messages))
}

// apply applies a batch of messages that share a Clock, and then schedules the windows that have become due.
func (m *merger) apply(messages []message) error {
	updated := map[*mergedGroup]*mergedRule{}
	hasReports := false
	for _, message := range messages {
		d := metric.NewDecoder(message.body)
		if d.Int() == reportMessage {
			report := readReport(d)
			if err := d.End(); err != nil {
				return err
			}
			m.noteReport(message.collector, report)
			hasReports = true
			continue
		}
		r := m.rule(uint32(d.Int()))
		if r == nil { // the rule was removed, or only a newer version of the program has it
			continue
		}
		for d.More() {
			updated[m.update(r, message.collector, readGroupUpdate(d))] = r
		}
		if err := d.End(); err != nil {
			return err
		}
	}
	if hasReports && m.sumUpReports() {
		m.forgetGroups()
		m.scheduleAll()
		return nil
	}
	for g, r := range updated {
		r.schedule(g, m.head.Watermark)
	}
	return nil
}

// update applies a collector's update to its group, and returns the group.
func (m *merger) update(r *mergedRule, collector int64, u groupUpdate) *mergedGroup {
	g := r.group(u.labels)
	if !g.expectsSamples() { // close windows older than MaxDelay, whose results may already have been emitted
		g.closed = max(g.closed, r.lastEnd(m.head.Watermark-m.head.Limits.MaxDelay))
	}
	g.setHold(collector, u.held)
	g.otherBound = cmp.Or(u.bound, g.otherBound)
	g.regrouped = g.regrouped || u.marks.regrouped
	g.noteFirstRound(r.rule, u.marks.firstRound)
	for i := range u.cells {
		c := &u.cells[i]
		m.reportLate(r, g, c)
		g.cells.at(c.end).merge(c)
	}
	return g
}

// reportLate counts the samples of a cell that are missing from the results of their window.
func (m *merger) reportLate(r *mergedRule, g *mergedGroup, c *cell) {
	late := int64(0)
	if c.end <= g.closed {
		late = c.samples
	} else if r.has(Last) {
		late = c.missed
	}
	if late == 0 || m.replaying {
		return
	}
	cause := fmt.Errorf("samples of rule %s for group %.500s missed the window that ended at %s. "+
		"They count only for totals and for longer windows",
		r.Name, g.labels.String(), plan.TimeText(c.end))
	for range late {
		m.i.Ctx.Dropped(m.operator, rollupinfo.DropLateSample, cause)
	}
}

// noteReport records a collector's latest report.
func (m *merger) noteReport(collector int64, from *report) {
	m.reports[collector] = from
	m.head.Partitions = max(m.head.Partitions, from.partitions)
	m.head.Latest = max(m.head.Latest, from.watermark)
	m.noteCellLengths(from)
}

// sumUpReports recomputes the state that is derived from all collectors' reports. It returns true if any group may
// have become due.
func (m *merger) sumUpReports() (changed bool) {
	if int64(len(m.reports)) >= max(1, m.head.Partitions) {
		least := int64(never)
		for _, report := range m.reports {
			least = min(least, report.watermark)
		}
		changed = least > m.head.Watermark
		m.head.Watermark = max(m.head.Watermark, least)
		m.updateDoubts()
	}
	for _, r := range m.rules {
		added := r.complete.added
		r.complete = m.completeness(r)
		changed = changed || r.complete.added != added
	}
	return changed
}

// forgetGroups removes the groups that ended long ago.
func (m *merger) forgetGroups() {
	oldest := m.head.Watermark - max(forgetAfter, m.head.Limits.MaxDelay)
	for _, r := range m.rules {
		for labels, g := range r.groups {
			if g.closed >= oldest || g.expectsSamples() {
				continue
			}
			needsMarks := g.firstRound > oldest || (g.regrouped && !r.isPastEdit(oldest))
			if !needsMarks && g.nextEnd(r, m.head.Watermark) == never {
				delete(r.groups, labels)
			}
		}
	}
}

// isPastEdit reports whether all windows after a time begin after the last edit of the rule's groups.
func (r *mergedRule) isPastEdit(time int64) bool {
	longest := r.every[len(r.every)-1]
	return time/longest*longest >= r.complete.version
}

// scheduleAll finds the groups that are due, and recomputes what the rules derive from their groups.
func (m *merger) scheduleAll() {
	for _, r := range m.rules {
		clear(r.due)
		r.earliestHold = never
		r.shown = 0
		for _, g := range r.groups {
			r.schedule(g, m.head.Watermark)
			r.shown += r.countShown(g)
		}
	}
}

// schedule adds a group to due if its next window can be closed.
func (r *mergedRule) schedule(g *mergedGroup, watermark int64) {
	r.earliestHold = g.limit(r.earliestHold)
	if end := g.nextEnd(r, watermark); end <= g.limit(watermark) {
		r.due[end] = append(r.due[end], g)
	}
}

// firstDue returns the end of the earliest window that can be closed, or the constant [never] if there is none.
func (r *mergedRule) firstDue() int64 {
	first := int64(never)
	for end := range r.due {
		first = min(first, end)
	}
	return first
}

// sendEnded emits a stale marker for each series in m.ended.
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

// warn logs a warning, unless the journal is being replayed.
func (m *merger) warn(format string, arguments ...any) {
	if !m.replaying {
		m.i.Ctx.Warn(m.operator, fmt.Errorf(format, arguments...))
	}
}

// explainGaps logs why results are missing for the window that ends at end, or for the preceding window.
func (m *merger) explainGaps(r *mergedRule, end int64) {
	switch since := r.complete.levels[0]; {
	case since == never:
		m.warn("rule %s has no results for %s, because not all processes had it then: give all processes the same rules", r.Name, plan.TimeText(end))
	case r.complete.version == never:
		m.warn("the processes have different series for rule %s, so its totals can count too much or too little: give all processes the same rules", r.Name)
	case since > r.every[0] && end-r.every[0] == r.windowEnd(since):
		m.warn("the results of rule %s every %s begin at %s, because they are new or the topic lacks earlier samples",
			r.Name, intervalText(r.Every[0]), plan.TimeText(end))
	}
}

// closeAt closes the rule's due windows that end at the given time.
func (m *merger) closeAt(r *mergedRule, end int64) error {
	groups := r.due[end]
	delete(r.due, end)
	clear(m.relabeled)
	if end > r.written {
		r.conflict = ""
	}
	for _, g := range groups {
		r.shown -= r.countShown(g)
		if err := m.closeGroup(r, g, end); err != nil {
			return err
		}
		r.shown += r.countShown(g)
		r.schedule(g, m.head.Watermark)
	}
	m.explainGaps(r, end)
	return nil
}

// closeGroup emits the group's windows that end at the given time.
func (m *merger) closeGroup(r *mergedRule, g *mergedGroup, end int64) error {
	g.closed = end
	g.restartTotal(r.complete.totals)
	m.respell(r, g, g.takeCells(r.every, end, r.complete.totals))
	rival := m.rival(r, g.labels)
	if rival != nil {
		r.conflict = fmt.Sprintf("its results for %.300s are left out, because rule %s has the same series: "+
			"give them another name, or select each series in only one rule", g.labels.String(), rival.Name)
	}
	for i := 0; i < len(g.levels) && end%r.every[i] == 0; i++ {
		if rival != nil {
			g.levels[i].shown = 0 // send no stale marker, because it would end the other rule's series
			g.levels[i].skipped = 0
		} else if err := m.emitWindow(r, i, g); err != nil {
			return err
		}
		g.levels[i] = level{before: g.total, shown: g.levels[i].shown, skipped: g.levels[i].skipped}
	}
	g.regrouped = g.regrouped && !r.isPastEdit(end)
	return nil
}
