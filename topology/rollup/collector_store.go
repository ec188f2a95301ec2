package rollup

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/golang/snappy"

	"github.com/leatlog/leat/internal/app/plan"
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
	// slowest is the last result of slowestSeries. changed is set if a series has changed since then.
	slowest *series
	changed bool
}

func newPage() page { return page{series: new([pageSize]series), changed: true} }

// slowestSeries returns the series with the least time among those that windows wait for, or nil. Without a new sample, a series can
// only leave that set.
func (p *page) slowestSeries(now *eventTime, l limits) *series {
	if !p.changed && (p.slowest == nil || now.waitsFor(p.slowest, l)) {
		return p.slowest
	}
	p.slowest, p.changed = nil, false
	for i := range p.series {
		if s := &p.series[i]; (p.slowest == nil || s.time < p.slowest.time) && now.waitsFor(s, l) {
			p.slowest = s
		}
	}
	return p.slowest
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
	return "a series that had ended"
}

// An entry in the journal of a collector begins with a number. If that is recordEntry, the clock and the watermark at a record
// follow. Otherwise it is twice the distance from the slot of the last entry, and a sample follows.
const recordEntry = 1

func (c *collector) logRecord() {
	c.journal.changes, c.lastSlot = metric.AppendInts(c.journal.changes, recordEntry, c.head.Clock, c.head.Watermark), 0
}

func (c *collector) logSample(slot int32, s *series, r *metric.Reading) {
	expected := s.expected()
	c.journal.changes, c.lastSlot = r.Append(binary.AppendVarint(c.journal.changes, 2*int64(slot-c.lastSlot)), "", &expected), slot
}

// Flush implements run.Stateful.
func (c *collector) Flush() error {
	if c.head.Received == 0 {
		return nil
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
	return run.Broken(c.i, c.operator, c.journal.flush(&c.head, c.appendSnapshot, now))
}

func (c *collector) appendSnapshot(dst []byte) []byte {
	dst = metric.AppendInts(dst, c.head.Newest, c.head.Clock, int64(c.slots.Len()))
	last := int32(0)
	for slot, s := range c.all() {
		dst, last = s.append(metric.AppendInts(dst, int64(slot-last)), &c.head.eventTime), slot
	}
	for _, r := range c.rules {
		for labels, g := range r.groups {
			if len(g.cells) > 0 {
				dst = g.cells.append(metric.AppendText(binary.LittleEndian.AppendUint64(dst, r.id), labels))
			}
		}
	}
	return dst
}

// Open implements run.Stateful.
func (c *collector) Open() error { return run.Broken(c.i, c.operator, damaged(c.restore())) }

// restore loads the state. The head says which windows are closed by now, so the journal adds samples only to the others.
func (c *collector) restore() error {
	c.head.Watermark = plan.NoTime
	snapshot, changes, err := c.journal.load(&c.head)
	if err != nil {
		return err
	}
	c.adoptRules()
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
	if err != nil {
		return err
	}
	return c.replay(metric.NewDecoder(changes))
}

// adoptRules finds the times of the rules. A new rule begins after the samples that it has missed.
func (c *collector) adoptRules() {
	former := c.head.Rules
	c.head.Rules = map[uint64]*ruleTimes{}
	for _, r := range c.rules {
		if r.ruleTimes = former[r.id]; r.ruleTimes == nil {
			start := r.windowEnd(max(c.head.Latest, c.head.Watermark))
			r.ruleTimes = &ruleTimes{Closed: start, Since: start}
		}
		c.head.Rules[r.id], r.next = r.ruleTimes, r.Closed+r.every[0]
	}
}

// slot reads the distance to the next slot. It returns nil if there is no such slot.
func (c *collector) slot(d *metric.Decoder, slot *int64, distance int64) *series {
	if *slot += distance; *slot < 0 || *slot >= int64(len(c.pages))*pageSize {
		d.Fail()
		return nil
	}
	return c.at(int32(*slot))
}

func (c *collector) loadSnapshot(d *metric.Decoder) error {
	then, slot := eventTime{Newest: d.Int(), Clock: d.Int()}, int64(0)
	for range d.Count() {
		if s := c.slot(d, &slot, d.Int()); s != nil {
			s.read(d, &then)
		}
	}
	for d.More() {
		id, labels, cells := d.Uint64(), d.Text(), readCells(d)
		if i := slices.IndexFunc(c.rules, func(r *collectedRule) bool { return r.id == id }); i >= 0 {
			r := c.rules[i]
			r.group(labels).cells = slices.DeleteFunc(cells, func(c cell) bool { return c.end <= r.Closed })
		}
	}
	return d.End()
}

func (c *collector) replay(d *metric.Decoder) error {
	then, slot := c.head.eventTime, int64(0)
	for d.More() {
		if entry := d.Int(); entry == recordEntry {
			then.Clock, then.Watermark, slot = d.Int(), d.Int(), 0
		} else if s := c.slot(d, &slot, entry/2); s != nil {
			expected := s.expected()
			r, _ := d.Reading(&expected)
			c.apply(s, &r, &then)
		}
	}
	return d.End()
}
