package rollup

import (
	"cmp"
	"maps"
	"slices"

	"github.com/golang/snappy"

	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/internal/run"
)

// An entry in the journal of a merger begins with its kind:
//
//	cellsEntry | a cellsMessage |
//	closeEntry | id of the rule | end of the window | its completeness |
const (
	cellsEntry = iota
	closeEntry
)

// Flush implements run.Stateful.
func (m *merger) Flush() error {
	if err := m.Punctuate(); err != nil || (m.head.Partitions == 0 && len(m.journal.changes) == 0) { // a watermark can arrive without a record
		return err
	}
	now := m.i.Ctx.WallTime()
	for _, partition := range slices.Sorted(maps.Keys(m.unsaved)) {
		if err := m.journal.store.Put(rowKey(reportRow, int(partition)), snappy.Encode(nil, m.reports[partition].append(nil)), now); err != nil {
			return run.Broken(m.i, m.operator, err)
		}
	}
	clear(m.unsaved)
	var rules []Rule
	for _, r := range slices.Concat(m.rules, m.retired) {
		rules = append(rules, r.Rule)
	}
	return run.Broken(m.i, m.operator, m.journal.flush(&m.head, rules, m.appendSnapshot, now))
}

func (m *merger) appendSnapshot(dst []byte) []byte {
	for _, r := range slices.Concat(m.rules, m.retired) {
		dst = metric.AppendInts(dst, r.closed, r.next, r.written, int64(len(r.groups)))
		for labels, g := range r.groups {
			dst = metric.AppendText(metric.AppendText(metric.AppendText(dst, labels), g.bound), g.otherBound)
			dst = metric.AppendInts(g.total.append(g.cells.append(dst)), g.needed, flag(g.regrouped))
			for i := range g.levels {
				l := &g.levels[i]
				dst = metric.AppendInts(l.before.append(l.cell.append(dst)), flag(l.grown), int64(l.shown))
			}
		}
	}
	return dst
}

// Open implements run.Stateful.
func (m *merger) Open() error { return run.Broken(m.i, m.operator, damaged(m.restore())) }

// restore loads the state with the rules that it was saved with, and then changes to those of the program.
func (m *merger) restore() error {
	former, snapshot, changes, err := m.journal.load(&m.head)
	for _, r := range former {
		m.rules = append(m.rules, newMergedRule(r))
	}
	if err == nil {
		err = m.loadReports()
	}
	if err == nil {
		err = m.loadSnapshot(metric.NewDecoder(snapshot))
	}
	if err == nil {
		err = m.replay(metric.NewDecoder(changes))
	}
	m.split()
	if err == nil && !sameRules(former, m.configured) {
		m.edit()
	}
	m.sumUpReports()
	return err
}

func (m *merger) loadReports() error {
	var invalid error
	err := m.journal.store.Scan([]byte{reportRow}, []byte{reportRow + 1}, false, func(_, row []byte) bool {
		var r *report
		if row, invalid = decompress(nil, row); invalid == nil {
			r, invalid = readReport(metric.NewDecoder(row))
			m.reports[r.partition] = r
		}
		return invalid == nil
	})
	return cmp.Or(err, invalid)
}

func (m *merger) loadSnapshot(d *metric.Decoder) error {
	for _, r := range m.rules {
		r.closed = d.Int()
		r.next = d.Int()
		r.written = d.Int()
		for range d.Count() {
			g := r.group(d.Text())
			g.bound = string(d.Text())
			g.otherBound = string(d.Text())
			g.cells = readCells(d)
			g.total = readGrowth(d)
			g.needed = d.Int()
			g.regrouped = d.Int() != 0
			for i := range g.levels {
				g.levels[i] = level{readCell(d), readGrowth(d), d.Int() != 0, outputSet(d.Int())}
			}
		}
	}
	return d.End()
}

func (m *merger) replay(d *metric.Decoder) (err error) {
	m.replaying = true
	defer func() { m.replaying = false }()
	for d.More() && err == nil {
		entry := d
		kind := d.Int()
		if kind == cellsEntry {
			entry = metric.NewDecoder(d.Text())
			entry.Int()
		}
		switch r := m.rule(uint32(entry.Int())); {
		case r == nil:
			return metric.ErrEncoding
		case kind == cellsEntry:
			err = r.addCells(entry)
		default:
			err = m.closeAt(r, d.Int(), readCompleteness(d, len(r.every)))
		}
	}
	return cmp.Or(err, d.End())
}
