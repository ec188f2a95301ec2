package rollup

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/metric"
)

// This file keeps the commonest kind of doubt small.
//
// A busy counter's second sample looks like a jump, because no earlier growth is known. If the counter is also young, the
// doubt lasts until it times out, and lists the growth of every sample. After a mass restart, that happens to all series at
// once, and a doubt takes up to eight times as much memory as its series.
//
// So between samples, such a doubt is packed into about ten bytes, plus two or three for each further sample. Nothing is
// lost: counter.go and the snapshots see only unpacked doubts.

// climb is the packed doubt of a float counter that has only risen since a jump, or empty if there is none. It is relative
// to the series' last sample, so it must be unpacked before the series changes.
type climb []byte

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

// appendClimb packs the doubt of a series for which [series.hasOnlyClimb] is true. Each growth is stored as its difference
// from a repetition of the previous one. The times are left out for as long as the samples follow the jump exactly one step apart.
func appendClimb(packed climb, s *series) climb {
	d := s.more.doubt
	step := int64(s.step)
	punctual := 0
	for punctual+1 < len(d.counted) && d.counted[punctual+1].time == d.counted[punctual].time+step {
		punctual++
	}
	packed = metric.AppendInts(packed, int64(punctual), s.time-d.counted[punctual].time)
	packed = metric.AppendInts(packed, d.interval-longestRound, flag(d.holdUntil != 0), flag(d.uneven))
	packed = metric.AppendFloat(packed, d.base, s.value)
	var previous growth
	for i, g := range d.counted {
		if i > punctual {
			packed = metric.AppendInts(packed, g.time-previous.time-step)
		}
		packed = metric.AppendFloat(packed, g.value, previous.value)
		previous = g
	}
	return packed
}

// unpack is the inverse of [appendClimb]. It appends the doubt's growth to counted, which must be empty.
func (packed climb) unpack(s *series, counted []growth) doubt {
	from := metric.NewDecoder(packed)
	step := int64(s.step)
	punctual := from.Int()
	lastPunctual := s.time - from.Int()
	d := doubt{peak: s.last(), since: lastPunctual - punctual*step, counted: counted}
	d.interval = longestRound + from.Int()
	d.holdUntil = from.Int() * d.since
	d.uneven = from.Int() != 0
	d.base = from.Float(s.value)
	for g := (growth{time: d.since - step}); from.More(); d.samples++ {
		g.time += step
		if d.samples > punctual {
			g.time += from.Int()
		}
		g.value = from.Float(g.value)
		d.counted = append(d.counted, g)
	}
	d.jump = d.counted[0].value
	return d
}

// isFresh reports whether the jump is the series' last sample. Only then can a climb hold a window open.
func (packed climb) isFresh() bool { return len(packed) > 0 && packed[0] == 0 && packed[1] == 0 }

// climbList holds the climbs of a page's series in one buffer. A string for each would add half as much memory again, and
// the garbage collector would have to mark a million more objects.
type climbList struct {
	packed []byte
	// The climb of the page's series i is packed[starts[i]:starts[i+1]]. A climb has at most maxCounted samples, each of which
	// takes less than 16 bytes, so the positions fit.
	starts [pageSize + 1]uint16
}

// at returns a climb, which is valid until the list changes. A nil list has only empty climbs.
func (l *climbList) at(i int32) climb {
	if l == nil {
		return nil
	}
	return l.packed[l.starts[i]:l.starts[i+1]]
}

// with returns the list with one climb replaced, or nil if all climbs are empty then.
func (l *climbList) with(i int32, packed climb) *climbList {
	change := len(packed) - len(l.at(i))
	if l == nil {
		l = &climbList{}
	}
	from, to := int(l.starts[i]), int(l.starts[i+1])
	switch size := len(l.packed) + change; {
	case size == 0:
		return nil
	case size > cap(l.packed) || size < cap(l.packed)/2: // append would leave much more room unused
		l.packed = slices.Concat(l.packed[:from], packed, l.packed[to:])
	default:
		l.packed = slices.Replace(l.packed, from, to, packed...)
	}
	for later := i + 1; later <= pageSize; later++ {
		l.starts[later] += uint16(change)
	}
	return l
}

// climbAt returns the climb of the series in a slot.
func (c *collector) climbAt(slot int32) climb {
	return c.pages[slot/pageSize].climbs.at(slot % pageSize)
}

// unpackedClimb is the memory for the doubt that a collector is working on. All series share it in turn, so that a climb makes
// no garbage with each sample.
type unpackedClimb struct {
	more  seriesMore
	doubt doubt
}

// unpackDoubt gives the series in a slot its doubt back, if it has a packed one. Call [collector.packDoubt] afterwards.
func (c *collector) unpackDoubt(slot int32) {
	packed := c.climbAt(slot)
	if len(packed) == 0 {
		return
	}
	if c.unpacked == nil {
		c.unpacked = &unpackedClimb{}
	}
	s, u := c.at(slot), c.unpacked
	u.doubt = packed.unpack(s, u.doubt.counted[:0])
	u.more = seriesMore{doubt: &u.doubt}
	s.more = &u.more
}

// packDoubt replaces a slot's climb. If the series' doubt can be packed, it becomes the new climb. Otherwise there is none.
func (c *collector) packDoubt(slot int32) {
	p := c.pages[slot/pageSize]
	s := c.at(slot)
	switch {
	case s.hasOnlyClimb():
		p.climbs = p.climbs.with(slot%pageSize, appendClimb(make(climb, 0, 128), s))
		s.more = nil
	case len(c.climbAt(slot)) > 0:
		p.climbs = p.climbs.with(slot%pageSize, nil)
		if s.more != nil { // the series keeps the shared memory
			c.unpacked = nil
		}
	}
}
