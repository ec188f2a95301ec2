package rollup

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/golang/snappy"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/topology/internal/run"
)

// pageSize is the number of series per page. It is small enough that a page's labels always fit into one record. It
// is also the most series that fit into 4 KiB, given the 8-byte header that Go adds to the array.
const pageSize = 56

// page holds the series in a range of adjacent slots. Their labels share one store row, because they compress well
// together and each row has a memory overhead. Labels rarely change, so they aren't part of the snapshot.
type page struct {
	series [pageSize]series
	// climbs holds the series' packed doubts. It is nil if there are none.
	climbs *climbList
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

// maxRelabeledPages is how many pages' labels may wait for the next flush. When a rollup starts, all series are new, and their
// labels take several times as much memory as the compressed rows.
const maxRelabeledPages = 64

// writeLabels writes the label changes to the store.
func (c *collector) writeLabels() error {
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
	return nil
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

// nameOf formats a series' labels for a log message.
func (c *collector) nameOf(id uint64) string {
	if slot, known := c.find(id); known {
		if page, err := c.labelsOf(slot / pageSize); err == nil {
			return fmt.Sprintf("%.500s", page[slot%pageSize].String())
		}
	}
	return "an unknown series"
}

// Each entry in a collector's journal begins with a number. These odd numbers mark a new record or a review, and are
// followed by the [moment] at which it happened. An even number is followed by a sample, and is twice the distance
// from the previous sample's slot.
const (
	recordEntry     = 1
	reviewEntry     = 3
	fullReviewEntry = 5
)

func (c *collector) logReview(full bool) {
	entry := int64(reviewEntry)
	if full {
		entry = fullReviewEntry
	}
	c.journal.changes = c.head.moment.append(metric.AppendInts(c.journal.changes, entry))
}

func (c *collector) logRecord() {
	c.journal.changes = c.head.moment.append(metric.AppendInts(c.journal.changes, recordEntry))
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
	if err := c.writeLabels(); err != nil {
		return err
	}
	now := c.i.Ctx.WallTime()
	var rules []Rule
	var times []*ruleTimes
	for _, r := range c.rules {
		rules, times = append(rules, r.Rule), append(times, &r.ruleTimes)
	}
	err := cmp.Or(c.journal.save(headRow, &c.head, now), c.journal.save(timesRow, times, now), c.journal.flush(rules, c.appendSnapshot, now))
	return run.Broken(c.i, c.operator, err)
}

func (c *collector) appendSnapshot(dst []byte, drain drain) []byte {
	dst = metric.AppendInts(c.head.moment.append(dst), int64(c.slots.Len()))
	last := int32(0)
	for slot, s := range c.all() {
		c.unpackDoubt(slot)
		dst = drain(s.append(metric.AppendInts(dst, int64(slot-last)), &c.head.moment))
		c.packDoubt(slot)
		last = slot
	}
	for _, r := range c.rules {
		for labels, g := range entries(&c.journal, r.groups) {
			dst = drain(g.append(metric.AppendText(metric.AppendInts(dst, int64(r.id)), labels)))
		}
	}
	return dst
}

func (g *group) append(dst []byte) []byte {
	dst = metric.AppendInts(g.marks.append(g.cells.append(dst)), g.roundEndClock, flag(g.hold != nil))
	if g.hold != nil {
		dst = g.hold.append(dst)
	}
	return dst
}

func (g *group) read(d *metric.Decoder) {
	g.cells = readCells(d)
	g.marks = readMarks(d)
	g.roundEndClock = d.Int()
	if d.Int() != 0 {
		*g.ensureHold() = readHold(d)
	}
}

// Open implements run.Stateful.
func (c *collector) Open() error { return run.Broken(c.i, c.operator, damaged(c.restore())) }

// restore loads the state with the settings that it was saved with, and then changes to the program's settings.
func (c *collector) restore() error {
	former, snapshot, changes, err := c.journal.load()
	var times []ruleTimes
	if err = cmp.Or(err, c.journal.read(headRow, &c.head), c.journal.read(timesRow, &times)); err != nil || len(times) != len(former) {
		return cmp.Or(err, metric.ErrEncoding)
	}
	c.byID = map[uint32]*collectedRule{}
	for i, r := range former {
		c.addRule(r, times[i])
	}
	err = c.journal.store.Scan([]byte{labelsRow}, []byte{labelsRow + 1}, false, func(_, _ []byte) bool {
		c.pages = append(c.pages, new(page))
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
	if err == nil && !c.configured.equal(former, c.head.Limits) {
		err = c.edit()
	}
	c.census.resets = 0
	return err
}

func (c *collector) addRule(r *rule, times ruleTimes) {
	c.byID[r.id] = &collectedRule{rule: r, ruleTimes: times, groups: map[metric.Labels]*group{}, labels: map[string]*rollupinfo.LabelFigures{}}
	c.rules = append(c.rules, c.byID[r.id])
}

// slot advances *slot by distance, and returns the series there. If the slot is out of range, it fails the decoder
// and returns nil.
func (c *collector) slot(d *metric.Decoder, slot *int64, distance int64) *series {
	*slot += distance
	if *slot < 0 || *slot >= int64(len(c.pages))*pageSize {
		d.Fail()
		return nil
	}
	return c.at(int32(*slot))
}

func (c *collector) loadSnapshot(d *metric.Decoder) error {
	then := readMoment(d)
	slot := int64(0)
	for range d.Count() {
		if s := c.slot(d, &slot, d.Int()); s != nil {
			s.read(d, &then)
			c.packDoubt(int32(slot))
		}
	}
	for d.More() {
		r := c.byID[uint32(d.Int())]
		if r == nil {
			return metric.ErrEncoding
		}
		r.group(d.Text()).read(d)
	}
	return d.End()
}

// replay reapplies the journal's samples and reviews, each with the clock values that were recorded for it.
func (c *collector) replay(d *metric.Decoder) error {
	saved := c.head
	defer func() { c.head = saved }()
	slot := int64(0)
	for d.More() {
		switch entry := d.Int(); entry {
		case recordEntry:
			c.head.moment = readMoment(d)
			slot = 0
		case reviewEntry, fullReviewEntry:
			c.head.moment = readMoment(d)
			if err := c.review(entry == fullReviewEntry, alreadySent{}); err != nil {
				return err
			}
		default:
			if s := c.slot(d, &slot, entry/2); s != nil {
				expected := s.expected()
				r, _ := d.Reading(&expected)
				c.apply(int32(slot), &r)
			}
		}
	}
	return d.End()
}
