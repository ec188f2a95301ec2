package rollup

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/golang/snappy"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/rollupinfo"
	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/internal/run"
)

// pageSize is small enough for the longest labels of all series of a page to fit into a record. Go adds a header of 8 bytes to
// the array, so with 63 series it takes 4 KiB, and with 64 a fifth more.
const pageSize = 63

// page has the series with adjacent slots. Their labels share a row of the store, because they compress well together, and because
// a row costs memory of its own. Labels rarely change, so they are not in the snapshot.
type page struct {
	series *[pageSize]series
	// held is the last result of holders. changed is set if a series has changed since then.
	held    []holder
	changed bool
}

// holder describes the series of a page that has the least promise for a rule. It has copies of its fields, so that checking a million series
// touches little memory. step is the longest interval of those that the rule waits for.
type holder struct {
	rule          *collectedRule
	id            uint64
	promise, time int64
	heard         uint32
	step          int32
}

func newPage() page { return page{series: new([pageSize]series), changed: true} }

// holders returns a holder for each rule that waits for a series of the page. Without a new sample, a series can only cease to be one.
func (p *page) holders(now *eventTime, l limits) []holder {
	if !p.changed && !slices.ContainsFunc(p.held, func(h holder) bool { return !now.isAlive(h.time, h.heard, l) || !h.rule.waitsFor(h.time) }) {
		return p.held
	}
	p.held = p.held[:0]
	p.changed = false
	for i := range p.series {
		s := &p.series[i]
		if s.groups == nil || s.kind&isStale != 0 || !now.isAlive(s.time, s.heard, l) {
			continue
		}
		for g := range s.groups.all {
			if !g.rule.waitsFor(s.time) || g.rule.leavesOut(s) {
				continue
			}
			at := slices.IndexFunc(p.held, func(h holder) bool { return h.rule == g.rule })
			if at < 0 {
				at = len(p.held)
				p.held = append(p.held, holder{rule: g.rule, promise: never})
			}
			h := &p.held[at]
			h.step = max(h.step, s.step)
			if s.promise() < h.promise {
				h.id = s.id
				h.promise = s.promise()
				h.time = s.time
				h.heard = s.heard
			}
		}
	}
	return p.held
}

// relabel sets the labels of a slot.
func (c *collector) relabel(slot int32, labels metric.Labels) {
	if c.relabeled[slot/pageSize] == nil {
		c.relabeled[slot/pageSize] = map[int32]metric.Labels{}
	}
	c.relabeled[slot/pageSize][slot%pageSize] = labels
}

// labelsOf returns the labels of a page.
func (c *collector) labelsOf(number int32) (labels [pageSize]metric.Labels, err error) {
	row, found, err := c.journal.store.Get(nil, rowKey(labelsRow, int(number)))
	if err != nil {
		return labels, err
	}
	if found {
		if row, err = decompress(nil, row); err != nil {
			return labels, err
		}
		d := metric.NewDecoder(row)
		for i := range labels {
			labels[i] = metric.Labels(d.Text())
		}
		err = d.End()
	}
	for i, changed := range c.relabeled[number] {
		labels[i] = changed
	}
	return labels, err
}

// eachLabels calls f for all slots in order. The labels of a free slot are empty.
func (c *collector) eachLabels(f func(slot int32, labels metric.Labels)) error {
	for number := range int32(len(c.pages)) {
		page, err := c.labelsOf(number)
		if err != nil {
			return err
		}
		for i, labels := range page {
			f(number*pageSize+int32(i), labels)
		}
	}
	return nil
}

// nameOf returns the labels of a series for a message.
func (c *collector) nameOf(id uint64) string {
	if slot, known := c.find(id); known {
		if page, err := c.labelsOf(slot / pageSize); err == nil {
			return fmt.Sprintf("%.500s", page[slot%pageSize].String())
		}
	}
	return "an unknown series"
}

// An entry in the journal of a collector begins with a number. If that is recordEntry, the clock and the watermark at a record
// follow, and after closingEntry the end of the last closed window of each rule. Otherwise it is twice the distance from the slot of the
// last entry, and a sample follows.
const recordEntry, closingEntry = 1, 3

func (c *collector) logClosing() {
	c.journal.changes = c.appendClosed(metric.AppendInts(c.journal.changes, closingEntry))
}

func (c *collector) appendClosed(dst []byte) []byte {
	for _, r := range c.rules {
		dst = metric.AppendInts(dst, r.Closed)
	}
	return dst
}

// readClosed lets the samples that follow be due as they were when appendClosed was called.
func (c *collector) readClosed(d *metric.Decoder) {
	for _, r := range c.rules {
		r.due = r.windowEnd(d.Int() + 1)
	}
}

func (c *collector) logRecord() {
	c.journal.changes = metric.AppendInts(c.journal.changes, recordEntry, c.head.Clock, c.head.Watermark)
	c.lastSlot = 0
}

func (c *collector) logSample(slot int32, s *series, r *metric.Reading) {
	expected := s.expected()
	c.journal.changes = r.Append(binary.AppendVarint(c.journal.changes, 2*int64(slot-c.lastSlot)), "", &expected)
	c.lastSlot = slot
}

// Flush implements run.Stateful.
func (c *collector) Flush() error {
	if c.head.Received == 0 {
		return nil
	}
	if err := c.sendRetired(); err != nil {
		return err
	}
	now := c.i.Ctx.WallTime()
	var row, compressed []byte
	for _, number := range slices.Sorted(maps.Keys(c.relabeled)) {
		page, err := c.labelsOf(number)
		row = row[:0]
		for _, labels := range page {
			row = metric.AppendText(row, labels)
		}
		if err == nil {
			compressed = snappy.Encode(compressed[:cap(compressed)], row)
			err = c.journal.store.Put(rowKey(labelsRow, int(number)), compressed, now)
		}
		if err != nil {
			return run.Broken(c.i, c.operator, damaged(err))
		}
	}
	clear(c.relabeled)
	var rules []Rule
	var times []*ruleTimes
	for _, r := range c.rules {
		rules, times = append(rules, r.Rule), append(times, &r.ruleTimes)
	}
	return run.Broken(c.i, c.operator, cmp.Or(c.journal.save(timesRow, times, now), c.journal.flush(&c.head, rules, c.appendSnapshot, now)))
}

func (c *collector) appendSnapshot(dst []byte) []byte {
	dst = metric.AppendInts(c.appendClosed(dst), c.head.Newest, c.head.Clock, int64(c.slots.Len()))
	last := int32(0)
	for slot, s := range c.all() {
		dst = s.append(metric.AppendInts(dst, int64(slot-last)), &c.head.eventTime)
		last = slot
	}
	for _, r := range c.rules {
		for labels, g := range r.groups {
			if len(g.cells) > 0 {
				dst = g.cells.append(metric.AppendText(metric.AppendInts(dst, int64(r.id)), labels))
			}
		}
	}
	return dst
}

// Open implements run.Stateful.
func (c *collector) Open() error { return run.Broken(c.i, c.operator, damaged(c.restore())) }

// restore loads the state with the rules that it was saved with, and then changes to those of the program. It is known which windows are
// closed by now, so the journal adds samples only to the others.
func (c *collector) restore() error {
	c.head.Watermark = plan.NoTime
	former, snapshot, changes, err := c.journal.load(&c.head)
	var times []ruleTimes
	if err = cmp.Or(err, c.journal.read(timesRow, &times)); err != nil || len(times) != len(former) {
		return cmp.Or(err, metric.ErrEncoding)
	}
	c.byID = map[uint32]*collectedRule{}
	for i, r := range former {
		c.addRule(r, times[i])
	}
	err = c.journal.store.Scan([]byte{labelsRow}, []byte{labelsRow + 1}, false, func(_, _ []byte) bool {
		c.pages = append(c.pages, newPage())
		return true
	})
	if err != nil {
		return err
	}
	err = c.eachLabels(func(slot int32, labels metric.Labels) {
		if labels == "" {
			c.free = append(c.free, slot)
		} else {
			c.register(slot, labels)
		}
	})
	slices.Reverse(c.free)
	if err == nil && snapshot != nil {
		err = c.loadSnapshot(metric.NewDecoder(snapshot))
	}
	if err == nil {
		err = c.replay(metric.NewDecoder(changes))
	}
	if err == nil {
		err = c.split()
	}
	if err == nil && !sameRules(former, c.configured) {
		err = c.edit()
	}
	for _, r := range c.rules {
		r.close(r.Closed)
		r.next = r.due
	}
	c.census.resets = 0
	return err
}

func (c *collector) addRule(r *rule, times ruleTimes) {
	c.byID[r.id] = &collectedRule{rule: r, ruleTimes: times, groups: map[metric.Labels]*group{}, labels: map[string]*rollupinfo.LabelFigures{}}
	c.rules = append(c.rules, c.byID[r.id])
}

// slot reads the distance to the next slot. It returns nil if there is no such slot.
func (c *collector) slot(d *metric.Decoder, slot *int64, distance int64) *series {
	*slot += distance
	if *slot < 0 || *slot >= int64(len(c.pages))*pageSize {
		d.Fail()
		return nil
	}
	return c.at(int32(*slot))
}

func (c *collector) loadSnapshot(d *metric.Decoder) error {
	c.readClosed(d)
	then := eventTime{Newest: d.Int(), Clock: d.Int()}
	slot := int64(0)
	for range d.Count() {
		if s := c.slot(d, &slot, d.Int()); s != nil {
			s.read(d, &then)
		}
	}
	for d.More() {
		r := c.byID[uint32(d.Int())]
		labels := d.Text()
		cells := readCells(d)
		if r != nil {
			r.group(labels).cells = slices.DeleteFunc(cells, func(c cell) bool { return c.due <= r.Closed })
		}
	}
	return d.End()
}

func (c *collector) replay(d *metric.Decoder) error {
	then := c.head.eventTime
	slot := int64(0)
	for d.More() {
		if entry := d.Int(); entry == recordEntry {
			then.Clock = d.Int()
			then.Watermark = d.Int()
			slot = 0
		} else if entry == closingEntry {
			c.readClosed(d)
		} else if s := c.slot(d, &slot, entry/2); s != nil {
			expected := s.expected()
			r, _ := d.Reading(&expected)
			c.apply(s, &r, &then)
		}
	}
	return d.End()
}
