package rollup

import (
	"encoding/binary"

	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/internal/run"
)

// An entry in the journal of a merger begins with its kind:
//
//	cellsEntry | a cellsMessage |
//	closeEntry | id of the rule | end of the window | time since which the windows were complete |
const (
	cellsEntry = iota
	closeEntry
)

// Flush implements run.Stateful.
func (m *merger) Flush() error {
	if err := m.Punctuate(); err != nil || m.head.Partitions == 0 { // a watermark can arrive without a record
		return err
	}
	return run.Broken(m.i, m.operator, m.journal.flush(&m.head, m.appendSnapshot, m.i.Ctx.WallTime()))
}

func (m *merger) appendSnapshot(dst []byte) []byte {
	for _, r := range m.rules {
		dst = metric.AppendInts(binary.LittleEndian.AppendUint64(dst, r.id), r.closed, r.next, r.written, int64(len(r.every)), int64(len(r.groups)))
		for labels, g := range r.groups {
			dst = metric.AppendInts(g.total.append(g.cells.append(metric.AppendText(dst, labels))), g.needed)
			for i := range g.levels {
				dst = metric.AppendInts(g.levels[i].cell.append(dst), int64(g.levels[i].shown))
			}
		}
	}
	return dst
}

// Open implements run.Stateful.
func (m *merger) Open() error {
	snapshot, changes, err := m.journal.load(&m.head)
	if err == nil {
		err = m.loadSnapshot(metric.NewDecoder(snapshot))
	}
	if err == nil {
		err = m.replay(metric.NewDecoder(changes))
	}
	former := m.head.Since
	m.head.Since = map[uint64]int64{}
	for _, r := range m.rules {
		since, known := former[r.id]
		if !known { // the merger may have ignored cells of the rule, if a collector has had it first
			since = r.windowEnd(m.head.Latest)
		}
		m.head.Since[r.id] = since
	}
	// The snapshot must not keep a removed rule, because the journal will lack its further changes.
	for id := range former {
		m.journal.outdated = m.journal.outdated || m.rule(id) == nil
	}
	return run.Broken(m.i, m.operator, damaged(err))
}

func (m *merger) loadSnapshot(d *metric.Decoder) error {
	for d.More() {
		r := m.rule(d.Uint64())
		if r == nil {
			r = &mergedRule{groups: map[metric.Labels]*mergedGroup{}} // it is read and forgotten
		}
		r.closed, r.next, r.written = d.Int(), d.Int(), d.Int()
		levels := min(max(d.Int(), 0), maxLevels)
		for range d.Count() {
			labels := metric.Labels(d.Text())
			g := &mergedGroup{cells: readCells(d), total: readCell(d), needed: d.Int(), levels: make([]level, levels)}
			for i := range g.levels {
				g.levels[i] = level{readCell(d), outputSet(d.Int())}
			}
			r.groups[labels] = g
		}
	}
	return d.End()
}

func (m *merger) replay(d *metric.Decoder) (err error) {
	m.replaying = true
	defer func() { m.replaying = false }()
	for d.More() && err == nil {
		if d.Int() == closeEntry {
			if r, end, since := m.rule(d.Uint64()), d.Int(), d.Int(); r != nil {
				err = m.closeAt(r, end, since)
			}
			continue
		}
		message := metric.NewDecoder(d.Text())
		message.Int()
		if r := m.rule(message.Uint64()); r != nil {
			err = r.addCells(message)
		}
	}
	if err != nil {
		return err
	}
	return d.End()
}
