package rollup

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/topology/internal/run"
)

// An entry in a merger's journal says that it has received the message that follows, or that it has taken one step.
const (
	messageEntry = iota
	stepEntry
)

// Flush implements run.Stateful.
func (m *merger) Flush() error {
	if err := m.Punctuate(); err != nil {
		return err
	}
	if len(m.reports) == 0 && len(m.journal.changes) == 0 { // only a watermark has arrived so far, so there is no state to save
		return nil
	}
	var rules []Rule
	for _, r := range slices.Concat(m.rules, m.retired) {
		rules = append(rules, r.Rule)
	}
	return run.Broken(m.i, m.operator, m.journal.flush(rules, m.appendSnapshot, m.i.Ctx.WallTime()))
}

func (m *merger) appendSnapshot(dst []byte, drain drain) []byte {
	head, _ := json.Marshal(m.head) // can't fail, because the head holds only integers
	dst = m.inbox.append(metric.AppendText(dst, head), drain)
	dst = metric.AppendInts(dst, int64(len(m.reports)))
	for collector, report := range entries(&m.journal, m.reports) {
		dst = report.append(metric.AppendInts(dst, collector))
	}
	for _, r := range slices.Concat(m.rules, m.retired) {
		dst = metric.AppendInts(dst, r.written, int64(len(r.groups)))
		for labels, g := range entries(&m.journal, r.groups) {
			dst = drain(g.append(metric.AppendText(dst, labels)))
		}
	}
	return dst
}

// skippedShift places level.skipped above level.shown in one stored number. Version 0.1 left those bits empty.
const skippedShift = 16

func (g *mergedGroup) append(dst []byte) []byte {
	dst = metric.AppendText(metric.AppendText(dst, g.bound), g.otherBound)
	dst = g.total.append(g.cells.append(dst))
	dst = metric.AppendInts(dst, g.closed, g.firstRound, g.needed, flag(g.regrouped), int64(len(g.holds)))
	for collector, until := range g.holds {
		dst = metric.AppendInts(dst, collector, until)
	}
	for i := range g.levels {
		l := &g.levels[i]
		dst = metric.AppendInts(l.before.append(l.cell.append(dst)), flag(l.grown), int64(l.shown)|int64(l.skipped)<<skippedShift)
	}
	return dst
}

func (g *mergedGroup) read(d *metric.Decoder) {
	g.bound = string(d.Text())
	g.otherBound = string(d.Text())
	g.cells = readCells(d)
	g.total = readGrowth(d)
	g.closed = d.Int()
	g.firstRound = d.Int()
	g.needed = d.Int()
	g.regrouped = d.Int() != 0
	for range d.Count() {
		g.setHold(d.Int(), d.Int())
	}
	for i := range g.levels {
		g.levels[i] = level{cell: readCell(d), before: readGrowth(d), grown: d.Int() != 0}
		outputs := d.Int()
		g.levels[i].shown = outputSet(outputs)
		g.levels[i].skipped = outputSet(outputs >> skippedShift)
	}
}

// Open implements run.Stateful.
func (m *merger) Open() error { return run.Broken(m.i, m.operator, damaged(m.restore())) }

// restore loads the state with the settings that it was saved with, and then changes to the program's settings.
func (m *merger) restore() error {
	saved, snapshot, changes, err := m.journal.load()
	if err == nil && snapshot != nil {
		err = m.loadSnapshot(saved, metric.NewDecoder(snapshot))
	}
	if err == nil {
		err = m.replay(metric.NewDecoder(changes))
	}
	if err != nil {
		return err
	}
	m.split()
	if !m.configured.equal(saved[:len(m.rules)], m.head.Limits) { // ignore the retired rules, which are saved last
		m.edit()
	}
	m.sumUpReports()
	m.scheduleAll()
	return nil
}

func (m *merger) loadSnapshot(rules []*rule, d *metric.Decoder) error {
	if json.Unmarshal(d.Text(), &m.head) != nil {
		return metric.ErrEncoding
	}
	m.inbox.read(d)
	for range d.Count() {
		collector := d.Int()
		m.reports[collector] = readReport(d)
	}
	for _, saved := range rules {
		r := newMergedRule(saved)
		r.written = d.Int()
		for range d.Count() {
			r.group(metric.Labels(d.Text())).read(d)
		}
		if _, isRetired := m.head.Retired[r.id]; isRetired {
			m.retired = append(m.retired, r)
		} else {
			m.rules = append(m.rules, r)
		}
	}
	return d.End()
}

func (m *merger) replay(d *metric.Decoder) error {
	m.replaying = true
	defer func() { m.replaying = false }()
	m.sumUpReports()
	m.scheduleAll()
	for d.More() {
		if d.Int() == messageEntry {
			m.inbox.add(readMessage(d))
		} else if worked, err := m.step(never); !worked || err != nil {
			return cmp.Or(err, metric.ErrEncoding)
		}
	}
	return d.End()
}
