package rollup

import (
	"cmp"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// This file decodes the values that releases 5b39a483 and 656e61fb have stored. See convert.go.

// oldFormat is rollupinfo.FirstFormat or rollupinfo.SecondFormat.
type oldFormat string

func (f oldFormat) isFirst() bool { return f == rollupinfo.FirstFormat }

// firstRuleID returns a rule's ID in 5b39a483, which is a hash of all settings that its state depends on.
func firstRuleID(r *rule) uint64 {
	return xxhash.Sum64(fmt.Appendf(nil, "%q %q %t %q %q %d %t %t",
		r.Name, r.selector.String(), r.By == nil, r.sortedBy, r.sortedWithout, r.every, len(r.Quantiles) > 0, r.FromZero))
}

func (f oldFormat) readRuleID(d *metric.Decoder) uint64 {
	if f.isFirst() {
		return d.Uint64()
	}
	return uint64(d.Int())
}

// oldCell is a cell with the fields that only 656e61fb had.
type oldCell struct {
	cell
	// due is the end of the window with which the cell counts. It is after the cell's own end if its samples were late.
	due int64
	// regrouped is today's marks.regrouped.
	regrouped bool
}

func (f oldFormat) readCell(d *metric.Decoder) (c oldCell) {
	c.end = d.Int()
	c.due = c.end
	if !f.isFirst() {
		c.due += d.Int()
	}
	c.count = d.Int()
	c.series = d.Int()
	if !f.isFirst() {
		c.bounds = kind(d.Int())
		c.regrouped = d.Int() != 0
	}
	for _, field := range []*float64{&c.sum, &c.min, &c.max, &c.last, &c.increase} {
		*field = d.Float(0)
	}
	if text := d.Text(); len(text) > 0 && c.quantiles.UnmarshalText(text) != nil {
		d.Fail()
	}
	c.histogram = readOptional(d)
	// Histograms weren't counted. No meter has seen these samples, so [cell.rate] will use the increase.
	c.samples = max(c.count, flag(c.histogram != nil))
	c.measured = c.samples
	return c
}

// readFirstSeries reads a series of 5b39a483, from the field after its kind on.
func readFirstSeries(d *metric.Decoder, s *series) {
	s.value = d.Float(0)
	if d.Int() == 0 {
		return
	}
	// The release knew a delta only by its end, so it couldn't be told from a retry. Today's series will refuse all that are this old.
	d.List()
	s.more = &seriesMore{deltasSince: s.time}
	histogram := d.Histogram()
	if s.kind&isHistogram != 0 {
		s.more.histogram = histogram
		s.value = histogram.Count
	}
}

// readSecondSeries reads a series of 656e61fb, from the field after its kind on. The release had forgotten deltas up to the watermark.
func readSecondSeries(d *metric.Decoder, s *series, watermark int64) {
	s.grew = uint8(d.Int())
	s.start = uint16(d.Int())
	s.value = d.Float(0)
	if d.Int() == 0 {
		return
	}
	s.more = &seriesMore{histogram: readOptional(d)}
	for range d.Count() {
		end := s.time - d.Int()
		s.more.deltas = append(s.more.deltas, metric.DeltaKey{Time: end, Start: end - d.Int()})
	}
	if len(s.more.deltas) == maxDeltas {
		s.more.deltasSince = s.more.deltas[0].Time
	} else if s.sendsDeltas() {
		s.more.deltasSince = min(watermark, s.time-1)
	}
	if d.Int() != 0 {
		s.more.doubt = &doubt{peak: readGrowth(d), base: d.Float(0), jump: d.Float(0), low: d.Float(0),
			since: d.Int(), holdUntil: d.Int(), returns: d.Int(), samples: d.Int(),
			uneven: d.Int() != 0, colliding: d.Int() != 0, counted: readList(d, readGrowth),
			interval: cmp.Or(int64(s.step), longestRound)}
	}
}

// firstOutputs converts an outputSet of 5b39a483, in which the quantiles had the last bit instead of the first.
func firstOutputs(bits int64) outputSet {
	const outputs = 10
	return outputSet(bits&(1<<outputs-1)<<1 | bits>>outputs&1)
}
