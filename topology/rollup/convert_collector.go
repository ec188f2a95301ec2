package rollup

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// This file converts a collector's store. See convert.go.

// oldCollectorHead has the fields of an old collector's head that still matter.
type oldCollectorHead struct {
	// Clock counts the time during which records arrived, from 0. OutageEnds is such a time too.
	Clock, OutageEnds int64
	// First is today's eventTime.Watching.
	First                                                 int64
	Received, Newest, Watermark, Forgotten, Latest, Swept int64
	Partitions                                            int
	place
	// Rules has the times of each rule in 5b39a483, by ID. 656e61fb had them in a row of their own.
	Rules map[uint64]oldRuleTimes
}

type oldRuleTimes struct {
	// Closed is the end of the last window whose cells were sent.
	Closed int64
	coverage
}

// An old collector's journal has these entries. Any other number is twice the distance to a sample's slot, as it is today.
const (
	oldRecordEntry  = 1 // followed by the Clock and the watermark
	oldClosingEntry = 3 // followed by each rule's Closed, only in 656e61fb
)

// oldCollector rebuilds an old collector's state in one of today's.
type oldCollector struct {
	*collector
	oldFormat
	old   oldCollectorHead
	saved oldRules
	// closed is the time up to which each rule's cells had been sent, at the current point in the journal.
	closed map[*collectedRule]int64
}

func (c *conversion) convertCollector(rows oldRows, partition int32) (rollupinfo.Rows, error) {
	if len(rows) == 0 {
		return nil, nil
	}
	o := &oldCollector{collector: &collector{byID: map[uint32]*collectedRule{}}, oldFormat: c.oldFormat, closed: map[*collectedRule]int64{}}
	times, err := c.readCollectorHead(rows, o)
	if err != nil {
		return nil, err
	}
	o.old.place = cmp.Or(o.old.place, place{partition, c.old.Collectors}) // otherwise the task wouldn't notice a rescale
	o.begin(times, c.config.limits())
	labels, err := o.loadLabels(rows)
	if err != nil {
		return nil, err
	}
	if err := rows.each(snapshotRow, o.loadOldSnapshot); err != nil {
		return nil, err
	}
	if err := rows.each(journalRow, o.replayOld); err != nil {
		return nil, err
	}
	for i, r := range o.rules {
		o.close(r, times[i].Closed)
	}
	o.finishHead()
	if err := o.finishSeries(); err != nil {
		return nil, err
	}
	o.finishCells()
	c.reports[int64(partition)] = o.report()
	c.collected = o.saved
	return o.rows(labels)
}

// readCollectorHead sets o.old and o.saved, and returns the times of the saved rules.
func (c *conversion) readCollectorHead(rows oldRows, o *oldCollector) (times []oldRuleTimes, err error) {
	if !c.isFirst() {
		o.saved, err = storedRules(rows)
		err = errors.Join(err, rows.decode(headRow, &o.old), rows.decode(timesRow, &times))
		isInvalid := func(t oldRuleTimes) bool { return t.Length <= 0 || t.FormerLength <= 0 }
		if err == nil && (len(times) != len(o.saved.list) || slices.ContainsFunc(times, isInvalid)) {
			return nil, metric.ErrEncoding
		}
		return times, err
	}
	if err := rows.decodeFirstHead(&o.old); err != nil {
		return nil, err
	}
	o.old.Forgotten = max(0, o.old.Swept-forgetAfter) // the last sweep has removed all older series
	o.saved = c.recognizeRules(slices.Collect(maps.Keys(o.old.Rules)))
	for i, r := range o.saved.list {
		t := o.old.Rules[o.saved.ids[i]]
		t.Length = r.every[0]
		t.FormerLength = r.every[0]
		if len(r.Quantiles) == 0 {
			t.QuantilesSince = never
		}
		times = append(times, t)
	}
	return times, nil
}

// begin prepares the collector for the replay. Received stays 0, so that no series seems to lag and to hold its groups.
func (o *oldCollector) begin(times []oldRuleTimes, l limits) {
	h := &o.head
	h.Limits = l
	h.Newest = o.old.Newest
	h.FirstClock = 1 // long ago, so the first round is over
	h.FirstNewest = o.old.First
	h.Watching = o.old.First
	h.Forgotten = o.old.Forgotten
	h.Partitions = o.old.Partitions
	h.Latest = o.old.Latest
	h.Swept = max(0, o.old.Swept)
	h.place = o.old.place
	for i, r := range o.saved.list {
		covered := times[i].coverage
		covered.Version = r.version
		if times[i].Closed == covered.Since { // an edit has added the rule, and its first window is still open
			covered.Added = covered.Since
		}
		o.addRule(r, ruleTimes{coverage: covered})
	}
}

// clockAt converts a value of the old Clock. Today's Clock follows the records' timestamps.
func (o *oldCollector) clockAt(old int64) int64 { return o.old.Received - (o.old.Clock - old) }

// loadLabels registers the series, and returns the labels of all slots. Each series keeps its slot, although pages were larger.
func (o *oldCollector) loadLabels(rows oldRows) (labels []metric.Labels, err error) {
	err = rows.each(labelsRow, func(d *metric.Decoder) error {
		for d.More() {
			labels = append(labels, metric.Labels(d.Text()))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for len(o.pages)*pageSize < len(labels) {
		o.pages = append(o.pages, new(page))
	}
	for slot, l := range labels {
		if l != "" {
			o.register(int32(slot), l)
		}
	}
	return append(labels, make([]metric.Labels, len(o.pages)*pageSize-len(labels))...), nil
}

func (o *oldCollector) loadOldSnapshot(d *metric.Decoder) error {
	if !d.More() { // 5b39a483 began with a journal
		return nil
	}
	if !o.isFirst() {
		o.readClosing(d)
	}
	newest, clock := d.Int(), o.clockAt(d.Int())
	slot := int64(0)
	for range d.Count() {
		if s := o.slot(d, &slot, d.Int()); s != nil {
			o.readSeries(d, s, newest, clock)
		}
	}
	for d.More() {
		i := slices.Index(o.saved.ids, o.readRuleID(d))
		labels := d.Text()
		for _, c := range readList(d, o.readCell) {
			if i >= 0 {
				g := o.rules[i].group(labels)
				g.cells.at(c.end).merge(&c.cell)
				g.marks.regrouped = g.marks.regrouped || c.regrouped
			}
		}
	}
	return nil
}

func (o *oldCollector) readSeries(d *metric.Decoder, s *series, newest, clock int64) {
	s.time = newest - d.Int()
	s.heard = uint32(clock - d.Int())
	s.valueTime = s.time - d.Int()
	s.replica = uint32(d.Int())
	s.step = int32(d.Int())
	s.kind = s.kind&fromLabels | kind(d.Int())
	if o.isFirst() {
		readFirstSeries(d, s)
	} else {
		readSecondSeries(d, s, o.old.Watermark)
	}
	if s.kind&isHistogram != 0 && (s.more == nil || s.more.histogram == nil) {
		d.Fail()
	}
}

func (o *oldCollector) replayOld(d *metric.Decoder) error {
	slot := int64(0)
	for d.More() {
		switch entry := d.Int(); entry {
		case oldRecordEntry:
			o.head.Clock = o.clockAt(d.Int())
			o.head.Watermark = d.Int()
			slot = 0
		case oldClosingEntry:
			o.readClosing(d)
		default:
			if s := o.slot(d, &slot, entry/2); s != nil {
				r := o.readSample(d, s)
				if !d.Failed {
					o.apply(int32(slot), &r)
				}
			}
		}
	}
	return nil
}

func (o *oldCollector) readSample(d *metric.Decoder, s *series) metric.Reading {
	expected := s.expected()
	if o.isFirst() && s.kind&isHistogram != 0 {
		expected.Value = 0
	}
	r, _ := d.Reading(&expected)                                     // a journal has no labels
	if r.Origin == metric.Appeared && amountOf(&r) >= largeCounter { // today, the receiver makes this exception
		r.Origin = 0
	}
	r.IsFirstAttempt = o.isFirst() // that release counted every sample in its journal
	return r
}

func (o *oldCollector) readClosing(d *metric.Decoder) {
	for _, r := range o.rules {
		o.close(r, d.Int())
	}
}

// close removes the cells that the old collector sent when it closed a rule's windows. Late cells went with the next window.
func (o *oldCollector) close(r *collectedRule, end int64) {
	if end <= o.closed[r] {
		return
	}
	o.closed[r] = end
	for _, g := range r.groups {
		g.cells.drop(len(g.cells.upTo(end)))
	}
}

// finishHead sets the clocks. The watermark stays before each rule's first open window, because the mergers will get it
// in a report.
func (o *oldCollector) finishHead() {
	h := &o.head
	h.Received = o.old.Received
	h.Clock = o.old.Received
	h.Requested = o.old.Received
	h.Watermark = max(0, o.old.Watermark)
	for _, r := range o.rules {
		h.Watermark = min(h.Watermark, r.windowEnd(o.closed[r]+1)-1)
	}
	h.Reached.Time = h.Watermark
	if o.old.OutageEnds > o.old.Clock {
		h.PausedUntil = o.clockAt(o.old.OutageEnds)
	}
	h.Gaps = recentGaps{Current: 1, Since: h.Clock} // no gap is known to be usual, so a long one before the next request is an outage
	h.HasNews = true
}

// finishSeries sets the fields that the old series lacked.
func (o *oldCollector) finishSeries() error {
	now := &o.head.moment
	count := 0
	for _, s := range o.all() {
		count++
		if s.kind&isStale == 0 && s.time >= now.oldest(o.head.Limits) {
			s.lag = int32(min(max(0, s.heardAt(now)-s.time), math.MaxInt32))
		}
		if s.more != nil {
			s.more.debt = 0
		}
		for g := range s.groups.all { // the closed windows have counted the series, and finishCells will drop this second count
			if closed := o.closed[g.rule]; closed > g.rule.Since {
				s.countUntil(closed)
			}
		}
		// Meters have seen only the samples since the snapshot. They keep their rates, but mustn't claim to cover a window.
		for g, m := range s.meters {
			m.report(s, g, o.closed[g.rule], false)
			m.samples = 0
		}
	}
	if count != o.slots.Len() {
		return metric.ErrEncoding
	}
	return nil
}

// finishCells removes what today's code has added to the cells, and the old collector wouldn't have.
func (o *oldCollector) finishCells() {
	for _, r := range o.rules {
		for _, g := range r.groups {
			for i := range g.cells {
				c := &g.cells[i]
				c.increase += c.withheld
				c.withheld = 0
				for j := range c.rates {
					c.rates[j].samples = 0
				}
				if c.end <= o.closed[r] {
					c.series = 0
					c.last = 0
					c.rates = nil
				}
			}
			g.cells = slices.DeleteFunc(g.cells, func(c cell) bool { return c.end <= o.closed[r] && c.samples == 0 })
		}
	}
}

func (o *oldCollector) rows(labels []metric.Labels) (rollupinfo.Rows, error) {
	o.journal.isSorted = true
	rows, err := newRows(o.saved, o.appendSnapshot)
	if err != nil {
		return nil, err
	}
	for number := range o.pages {
		var row []byte
		for _, l := range labels[number*pageSize:][:pageSize] {
			row = metric.AppendText(row, l)
		}
		putRow(rows, labelsRow, number, row)
	}
	var times []ruleTimes
	for _, r := range o.rules {
		times = append(times, r.ruleTimes)
	}
	return rows, errors.Join(putJSON(rows, headRow, &o.head), putJSON(rows, timesRow, times))
}
