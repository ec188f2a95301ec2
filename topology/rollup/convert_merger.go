package rollup

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// This file converts a merger's store, and the records on their way to it. See convert.go.

// An old merger's journal has these entries:
//
//	oldCellsEntry | a message with cells |
//	oldCloseEntry | ID of the rule | end of the window | since when its results were complete |
const oldCellsEntry, oldCloseEntry = 0, 1

// oldCellsMessage begins a message with cells. All other messages only described a collector's state.
//
//	oldCellsMessage | ID of the rule | labels of a group | in 656e61fb, its other bound | one of its cells | ... |
const oldCellsMessage = 0

// oldMergerHead has the fields of an old merger's head that still matter. Since is keyed by a rule's ID.
type oldMergerHead[S any] struct {
	Latest, Partitions int64
	Since              map[uint64]S
	place
}

// oldMerger rebuilds an old merger's state in one of today's.
type oldMerger struct {
	*merger
	oldFormat
	saved oldRules
	byID  map[uint64]*oldMergedRule
}

// oldMergedRule is a rule whose groups all close their windows together.
type oldMergedRule struct {
	*mergedRule
	// closed is the end of the last closed window.
	closed int64
	// late has the cells with late samples, and those that mark an edit, until they are due.
	late map[*mergedGroup][]oldCell
}

func (c *conversion) convertMerger(rows oldRows, partition int32) (rollupinfo.Rows, error) {
	if len(rows) == 0 && len(c.reports) == 0 {
		return nil, nil
	}
	o := &oldMerger{merger: &merger{replaying: true}, oldFormat: c.oldFormat, byID: map[uint64]*oldMergedRule{}}
	o.head.Limits = c.config.limits()
	o.head.Since = map[uint32]map[int64]int64{}
	if err := c.readMergerHead(rows, o); err != nil {
		return nil, err
	}
	o.head.place = cmp.Or(o.head.place, place{partition, c.old.Mergers}) // otherwise the task wouldn't notice a rescale
	load := o.loadSecondSnapshot
	if c.isFirst() {
		load = o.loadFirstSnapshot
	}
	if err := rows.each(snapshotRow, load); err != nil {
		return nil, err
	}
	if err := rows.each(journalRow, o.replayOld); err != nil {
		return nil, err
	}
	if err := c.old.InFlight(partition, o.receive); err != nil {
		return nil, err
	}
	o.reports = map[int64]*report{}
	for collector, report := range c.reports {
		o.noteReport(collector, report)
	}
	for _, r := range o.byID {
		r.finish(o.head.Since[r.id])
	}
	o.journal.isSorted = true
	return newRows(o.saved, o.appendSnapshot)
}

// readMergerHead sets the merger's head and its rules.
func (c *conversion) readMergerHead(rows oldRows, o *oldMerger) (err error) {
	switch {
	case len(rows) == 0: // all of its cells are still in flight
		o.saved = c.collected
		o.begin(func(uint64, int64) int64 { return 0 })
	case c.isFirst():
		var head oldMergerHead[int64]
		err = rows.decodeFirstHead(&head)
		o.head.Latest = head.Latest
		o.head.Partitions = head.Partitions
		o.saved = c.recognizeRules(slices.Collect(maps.Keys(head.Since)))
		o.begin(func(id uint64, _ int64) int64 { return head.Since[id] })
	default:
		var head oldMergerHead[map[int64]int64]
		o.saved, err = storedRules(rows)
		err = errors.Join(err, rows.decode(headRow, &head))
		o.head.Latest = head.Latest
		o.head.Partitions = head.Partitions
		o.head.place = head.place
		o.begin(func(id uint64, every int64) int64 { return head.Since[id][every] })
	}
	return err
}

// begin adds the saved rules. since returns the time from which a rule's windows of one length have received all cells.
func (o *oldMerger) begin(since func(id uint64, every int64) int64) {
	for i, saved := range o.saved.list {
		id := o.saved.ids[i]
		r := &oldMergedRule{mergedRule: newMergedRule(saved), late: map[*mergedGroup][]oldCell{}}
		o.byID[id] = r
		o.rules = append(o.rules, r.mergedRule)
		o.head.Since[r.id] = map[int64]int64{}
		for _, every := range r.every {
			o.head.Since[r.id][every] = since(id, every)
		}
	}
}

// readProgress reads the times with which a rule begins in a snapshot.
func (r *oldMergedRule) readProgress(d *metric.Decoder) {
	r.closed = d.Int()
	d.Int() // the next window to close
	r.written = d.Int()
}

func (o *oldMerger) loadSecondSnapshot(d *metric.Decoder) error {
	if !d.More() {
		return nil
	}
	for _, id := range o.saved.ids {
		r := o.byID[id]
		r.readProgress(d)
		for range d.Count() {
			g := r.group(metric.Labels(d.Text()))
			g.bound = string(d.Text())
			g.otherBound = string(d.Text())
			for _, c := range readList(d, o.readCell) {
				r.add(g, c)
			}
			g.total = readGrowth(d)
			g.needed = d.Int()
			g.regrouped = d.Int() != 0
			for i := range g.levels {
				g.levels[i] = level{cell: o.readCell(d).cell, before: readGrowth(d), grown: d.Int() != 0, shown: outputSet(d.Int())}
			}
		}
	}
	return nil
}

func (o *oldMerger) loadFirstSnapshot(d *metric.Decoder) error {
	for d.More() {
		r, isKnown := o.byID[d.Uint64()]
		if !isKnown { // read it, and forget it
			r = &oldMergedRule{mergedRule: newMergedRule(&rule{})}
		}
		r.readProgress(d)
		levels := d.Int()
		fitsRule := !isKnown || int(levels) == len(r.every)
		if levels < 1 || levels > maxLevels || !fitsRule {
			return metric.ErrEncoding
		}
		for range d.Count() {
			g := r.group(metric.Labels(d.Text()))
			for _, c := range readList(d, o.readCell) {
				r.add(g, c)
			}
			total := o.readCell(d)
			g.total = growth{time: total.end, value: total.increase, histogram: total.histogram}
			g.needed = d.Int()
			for i := range int(levels) {
				part, shown := o.readCell(d), firstOutputs(d.Int())
				if isKnown {
					r.setFirstLevel(g, i, &part.cell, shown)
				}
			}
		}
	}
	return nil
}

// setFirstLevel sets a level from the cell that 5b39a483 kept for it. That release filled each level only with the closed windows
// of the previous one. With 1m, 1h and 1d at 12:20, the day's cell ended at 12:00, and the hour's cell had the rest.
func (r *oldMergedRule) setFirstLevel(g *mergedGroup, i int, part *cell, shown outputSet) {
	l := &g.levels[i]
	l.shown = shown
	parts := []*cell{part}
	if i > 0 {
		parts = append(parts, &g.levels[i-1].cell)
	}
	for _, c := range parts {
		if c.end != 0 {
			l.cell.end = (r.closed/r.every[i] + 1) * r.every[i]
			l.cell.merge(c)
		}
	}
	l.before = g.total
	l.before.subtract(&growth{value: l.cell.increase, histogram: l.cell.histogram})
}

func (o *oldMerger) replayOld(d *metric.Decoder) error {
	for d.More() {
		var err error
		switch d.Int() {
		case oldCellsEntry:
			err = o.receive(d.Text())
		case oldCloseEntry:
			err = o.replayClose(d)
		default:
			d.Fail()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// receive adds the cells in a message to their groups.
func (o *oldMerger) receive(message []byte) error {
	d := metric.NewDecoder(message)
	if d.Int() != oldCellsMessage {
		return nil
	}
	r := o.byID[o.readRuleID(d)]
	for d.More() {
		labels := metric.Labels(d.Text())
		var bound string
		if !o.isFirst() {
			bound = string(d.Text())
		}
		c := o.readCell(d)
		if r == nil { // if the merger gets the rule later, its results must begin after this cell
			o.head.Latest = max(o.head.Latest, c.due)
			continue
		}
		g := r.group(labels)
		if bound != "" {
			g.otherBound = bound
		}
		r.add(g, c)
	}
	return d.End()
}

func (r *oldMergedRule) add(g *mergedGroup, c oldCell) {
	if c.due > c.end || c.regrouped {
		r.late[g] = append(r.late[g], c)
		return
	}
	g.cells.at(c.end).merge(&c.cell)
}

// releaseLate gives a group its late cells that are due at a time.
func (r *oldMergedRule) releaseLate(g *mergedGroup, time int64) {
	var waiting []oldCell
	for _, c := range r.late[g] {
		if c.due > time {
			waiting = append(waiting, c)
			continue
		}
		g.cells.at(c.end).merge(&c.cell)
		g.regrouped = g.regrouped || c.regrouped
	}
	delete(r.late, g)
	if waiting != nil {
		r.late[g] = waiting
	}
}

func (o *oldMerger) replayClose(d *metric.Decoder) error {
	r := o.byID[o.readRuleID(d)]
	end := d.Int()
	switch {
	case o.isFirst():
		since := d.Int()
		if r == nil {
			return nil
		}
		r.complete = completeness{levels: slices.Repeat([]int64{since}, len(r.every))}
	case r == nil:
		return metric.ErrEncoding
	default:
		r.complete = completeness{quantiles: d.Int(), version: d.Int(), totals: d.Int()}
		for range r.every {
			r.complete.levels = append(r.complete.levels, d.Int())
		}
	}
	r.closed = end
	for _, g := range r.groups {
		if err := o.closeOldGroup(r, g); err != nil {
			return err
		}
	}
	return nil
}

// closeOldGroup closes a group's windows, and restarts its total whenever the old release did. Otherwise, the next result
// wouldn't continue the ones that were emitted.
func (o *oldMerger) closeOldGroup(r *oldMergedRule, g *mergedGroup) error {
	r.releaseLate(g, r.closed)
	due := g.cells.upTo(r.closed)
	for i := range due { // the old release also emitted results for a window whose series had no samples
		due[i].samples = max(due[i].samples, flag(due[i].hasSeries()))
		due[i].measured = due[i].samples
	}
	if o.isFirst() && len(due) > 0 && r.closed-r.every[0]-g.total.time > forgetAfter {
		g.total = growth{}
		for i := range g.levels {
			g.levels[i].before = growth{}
		}
	}
	if err := o.closeGroup(r.mergedRule, g, r.closed); err != nil {
		return err
	}
	isActive := slices.ContainsFunc(g.levels, func(l level) bool { return l.isActive() })
	isNeeded := isActive || len(g.cells) > 0 || len(r.late[g]) > 0 || g.regrouped
	if !isNeeded && r.closed-g.total.time > forgetAfter {
		delete(r.groups, g.labels)
	}
	return nil
}

// finish gives each group its own progress. since is the rule's entry in mergerHead.Since.
func (r *oldMergedRule) finish(since map[int64]int64) {
	for _, g := range r.groups {
		g.closed = r.closed
		r.releaseLate(g, never)
	}
	// A lagging sender may bring back a group that the old release has forgotten, and its windows mustn't be emitted twice. Such
	// a group had no results in the last closed window.
	for _, every := range r.every {
		since[every] = max(since[every], (r.closed/every-1)*every)
	}
}
