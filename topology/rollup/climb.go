package rollup

import "github.com/leatlog/leat/internal/plan/metric"

// This file keeps the commonest kind of doubt small.
//
// A busy counter's second sample looks like a jump, because no earlier growth is known. If the counter is also young, the
// doubt lasts until it times out, and lists the growth of every sample. After a mass restart, that happens to all series at
// once, and a doubt takes up to eight times as much memory as its series.
//
// So between samples, such a doubt is packed into about ten bytes, plus three or four for each further sample. Nothing is
// lost: counter.go and the snapshots see only unpacked doubts.

// climb is the packed doubt of a float counter that has only risen since a jump, or "" if there is none. It is relative to
// the series' last sample, so it must be unpacked before the series changes.
type climb string

// hasOnlyClimb reports whether s.more holds nothing but a doubt that a [climb] can express.
func (s *series) hasOnlyClimb() bool {
	if !s.isInDoubt() {
		return false
	}
	m := s.more
	d := m.doubt
	hasOtherState := m.histogram != nil || m.deltas != nil || m.deltasSince != 0 || m.debt != 0
	hasFallen := d.colliding || d.returns != 0 || d.low != 0 || d.peak != s.last()
	if hasOtherState || hasFallen || len(d.counted) == 0 {
		return false
	}
	beginsWithJump := d.counted[0] == growth{time: d.since, value: d.jump}
	return beginsWithJump && d.samples == int64(len(d.counted)) && (d.holdUntil == 0 || d.holdUntil == d.since)
}

// packClimb packs the doubt of a series for which [series.hasOnlyClimb] is true. Each growth is stored as its difference
// from a repetition of the previous one.
func packClimb(s *series) climb {
	d := s.more.doubt
	packed := metric.AppendInts(make([]byte, 0, 256), s.time-d.since, d.interval, flag(d.holdUntil != 0), flag(d.uneven))
	packed = metric.AppendFloat(packed, d.base, s.value)
	expected := growth{time: d.since}
	for _, g := range d.counted {
		packed = metric.AppendFloat(metric.AppendInts(packed, g.time-expected.time), g.value, expected.value)
		expected = growth{time: g.time + int64(s.step), value: g.value}
	}
	return climb(packed)
}

// unpack is the inverse of [packClimb]. It appends the doubt's growth to counted.
func (packed climb) unpack(s *series, counted []growth) doubt {
	from := metric.NewDecoder([]byte(packed))
	d := doubt{peak: s.last(), since: s.time - from.Int(), interval: from.Int(), counted: counted}
	d.holdUntil = from.Int() * d.since
	d.uneven = from.Int() != 0
	d.base = from.Float(s.value)
	expected := growth{time: d.since}
	for from.More() {
		g := growth{time: expected.time + from.Int(), value: from.Float(expected.value)}
		d.counted = append(d.counted, g)
		expected = growth{time: g.time + int64(s.step), value: g.value}
	}
	d.jump = d.counted[0].value
	d.samples = int64(len(d.counted))
	return d
}

// isFresh reports whether the jump is the series' last sample. Only then can a climb hold a window open.
func (packed climb) isFresh() bool { return packed != "" && packed[0] == 0 }

// restore gives a series its doubt back, if it has a packed one.
func (packed climb) restore(s *series) {
	if packed != "" {
		const usualSamples = 12 // a doubt's samples at an interval of 15 seconds
		s.more = &seriesMore{doubt: new(packed.unpack(s, make([]growth, 0, usualSamples)))}
	}
}

// climbAt returns the climb of the series in a slot.
func (c *collector) climbAt(slot int32) climb {
	if p := c.pages[slot/pageSize]; p.climbs != nil {
		return p.climbs[slot%pageSize]
	}
	return ""
}

// packDoubt replaces a slot's climb. If the series' doubt can be packed, it becomes the new climb. Otherwise there is none.
func (c *collector) packDoubt(slot int32) {
	p := c.pages[slot/pageSize]
	s := c.at(slot)
	switch {
	case s.hasOnlyClimb():
		if p.climbs == nil {
			p.climbs = new([pageSize]climb)
		}
		p.climbs[slot%pageSize] = packClimb(s)
		s.more = nil
	case c.climbAt(slot) != "":
		p.climbs[slot%pageSize] = ""
		if *p.climbs == [pageSize]climb{} {
			p.climbs = nil
		}
	}
}
