package rollup

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/rollup/metric"
	"github.com/leatlog/leat/topology/sketch"
)

// cell is the aggregate of one group in one window. The fields that every sample updates come first, so that they
// share a CPU cache line.
type cell struct {
	// end is the end of the window.
	end int64
	// samples counts the samples that have a value, so that the merger can report them if they are late.
	samples int64
	// bounds records which spellings of the "le" label the cell's series use, such as "1" or "1.0", so that the results
	// can use the same one.
	bounds kind
	traits traits
	// increase is the combined increase of the counters.
	increase float64
	// prorated has an entry for each window length whose rate can't be computed from the increase. It is usually empty.
	// See rate.go.
	prorated []prorated
	// count, sum, min, max and quantiles cover the float samples, but not histograms.
	count         int64
	sum, min, max float64
	quantiles     sketch.Quantiles
	// series is the number of series at the end of the window, and last the sum of their values.
	series int64
	last   float64
	// silence is how long all of those series had been silent at the end of the window. It is 0 unless all were overdue.
	silence int64
	// missed counts the samples that aren't reflected in c.last, because their series had already been counted with an
	// older value.
	missed int64
	// histogram is the increase of the histograms, or nil if the group has none.
	histogram *metric.Histogram
}

// traits describe the samples in a cell.
type traits uint8

const (
	// isMeasured is set if a sample has shown how much its counter grew, even if that was 0. A counter's first value
	// usually doesn't show that.
	isMeasured traits = 1 << iota
	hasDeltas
	// grewInGap is set if the increase includes growth from a time for which samples are missing.
	grewInGap
)

// traitsOf returns the traits of a sample whose growth counts.
func traitsOf(r *metric.Reading, v *verdict) traits {
	switch {
	case v.colliding:
		return 0
	case r.Delta:
		return isMeasured | hasDeltas
	case v.span.hasGap() && !v.reset && v.amount() > 0:
		return isMeasured | grewInGap
	}
	return isMeasured
}

// hasSamples reports whether the window received a sample. Version 0.1 didn't add up c.samples when it merged cells.
func (c *cell) hasSamples() bool {
	return c.samples > 0 || c.count > 0 || (c.histogram != nil && c.histogram.Count > 0)
}

// hasSeries reports whether the window received a sample, or a series was still live when the window ended.
func (c *cell) hasSeries() bool { return c.count > 0 || c.series > 0 || c.histogram != nil }

// takeBack subtracts growth that was added by mistake to the window that ends at end. Shares of that growth may be in
// later rates too, so those rates are computed from their increases instead.
func (cs *cells) takeBack(end int64, g *growth) {
	for i := len(cs.upTo(end - 1)); i < len(*cs); i++ {
		(*cs)[i].prorated = nil
	}
	c := cs.at(end)
	c.increase = max(0, c.increase-g.value)
	if c.histogram != nil && g.histogram != nil && g.histogram.Count > 0 {
		c.histogram = metric.Increase(g.histogram, c.histogram)
	}
}

// noObservations is the increase of a histogram that has not changed.
var noObservations = &metric.Histogram{}

// addValue adds a float sample.
func (c *cell) addValue(value float64, quantiles bool) {
	if c.count == 0 {
		c.min = value
		c.max = value
	}
	c.count++
	c.sum += value
	c.min = min(c.min, value)
	c.max = max(c.max, value)
	if quantiles {
		_ = c.quantiles.Add(value) // the only error is for an infinite value, which quantiles ignore
	}
}

// addSeries adds a series that exists at the end of the window.
func (c *cell) addSeries(s *series, silence int64) {
	c.noteSilence(silence)
	c.bounds |= s.kind & bounds
	c.series++
	if s.kind&isHistogram != 0 {
		c.histogram = cmp.Or(c.histogram, noObservations)
	} else {
		c.last += s.value
	}
}

// noteSilence takes the silence of series that are about to be added to c.series.
func (c *cell) noteSilence(silence int64) {
	if c.series == 0 || silence < c.silence {
		c.silence = silence
	}
}

// merge adds another cell's aggregates to c. The series count and last values are added only if both windows end at
// the same time. The missed counter is skipped, because the merger needs it only when a cell arrives.
func (c *cell) merge(other *cell) {
	if c.count == 0 {
		c.min = other.min
		c.max = other.max
	} else if other.count > 0 {
		c.min = min(c.min, other.min)
		c.max = max(c.max, other.max)
	}
	if c.end == other.end && other.series > 0 {
		c.noteSilence(other.silence)
		c.series += other.series
		c.last += other.last
	}
	c.mergeProrated(other)
	c.samples += other.samples
	c.traits |= other.traits
	c.count += other.count
	c.sum += other.sum
	c.bounds |= other.bounds
	c.increase += other.increase
	c.histogram = metric.Add(c.histogram, other.histogram)
	if other.quantiles.Count() > 0 {
		c.quantiles = c.quantiles.Merged(other.quantiles)
	}
}

// An encoded cell packs several fields into one number. Version 0.1 wrote only the lowest byte, which holds the bounds.
const (
	traitsAreKnown  = 1 << 8
	proratedFollows = 1 << 9
	traitsShift     = 10
	silenceShift    = 18
)

func (c *cell) append(dst []byte) []byte {
	packed := int64(c.bounds) | traitsAreKnown | int64(c.traits)<<traitsShift | c.silence<<silenceShift
	if len(c.prorated) > 0 {
		packed |= proratedFollows
	}
	dst = metric.AppendInts(dst, c.end, c.samples, c.missed, c.count, c.series, packed)
	for _, f := range [...]float64{c.sum, c.min, c.max, c.last, c.increase} {
		dst = metric.AppendFloat(dst, f, 0)
	}
	var quantiles []byte
	if c.quantiles.Count() > 0 {
		quantiles, _ = c.quantiles.MarshalText() // it never fails
	}
	dst = appendOptional(metric.AppendText(dst, quantiles), c.histogram)
	if len(c.prorated) > 0 {
		dst = metric.AppendInts(dst, int64(len(c.prorated)))
	}
	for _, p := range c.prorated {
		dst = metric.AppendFloat(metric.AppendInts(dst, p.every), p.value, 0)
		dst = appendOptional(dst, p.histogram)
	}
	return dst
}

func readCell(d *metric.Decoder) cell {
	c := cell{end: d.Int(), samples: d.Int(), missed: d.Int(), count: d.Int(), series: d.Int()}
	packed := d.Int()
	c.bounds = kind(packed)
	c.traits = traits(packed >> traitsShift)
	c.silence = packed >> silenceShift
	for _, f := range [...]*float64{&c.sum, &c.min, &c.max, &c.last, &c.increase} {
		*f = d.Float(0)
	}
	if text := d.Text(); len(text) > 0 && c.quantiles.UnmarshalText(text) != nil {
		d.Fail()
	}
	c.histogram = readOptional(d)
	if packed&traitsAreKnown == 0 && c.hasSamples() {
		c.traits = isMeasured
	}
	if packed&proratedFollows != 0 {
		for range d.Count() {
			c.prorated = append(c.prorated, prorated{every: d.Int(), value: d.Float(0), histogram: readOptional(d)})
		}
	}
	return c
}

func flag(set bool) int64 {
	if set {
		return 1
	}
	return 0
}

// appendOptional appends a histogram that can be nil.
func appendOptional(dst []byte, h *metric.Histogram) []byte {
	dst = metric.AppendInts(dst, flag(h != nil))
	if h == nil {
		return dst
	}
	return metric.AppendHistogram(dst, h)
}

func readOptional(d *metric.Decoder) *metric.Histogram {
	if d.Int() == 0 {
		return nil
	}
	return d.Histogram()
}

// cells are the cells of one group, the earliest window first.
type cells []cell

// upTo returns the subslice of cells whose windows end at or before time.
func (cs cells) upTo(time int64) cells {
	n := len(cs)
	for n > 0 && cs[n-1].end > time { // search backward, since most samples belong to the latest windows
		n--
	}
	return cs[:n]
}

// at returns the cell for the window that ends at end, creating it if needed. The pointer is valid until cs changes.
func (cs *cells) at(end int64) *cell {
	i := len(cs.upTo(end))
	if i > 0 && (*cs)[i-1].end == end {
		return &(*cs)[i-1]
	}
	*cs = slices.Insert(*cs, i, cell{end: end})
	return &(*cs)[i]
}

// drop removes the first n cells.
func (cs *cells) drop(n int) {
	*cs = slices.Delete(*cs, 0, n)
	if cap(*cs) > 4*len(*cs)+8 { // free the capacity left over from a backlog
		*cs = slices.Clone(*cs)
	}
}

func (cs cells) append(dst []byte) []byte {
	dst = metric.AppendInts(dst, int64(len(cs)))
	for i := range cs {
		dst = cs[i].append(dst)
	}
	return dst
}

func readCells(d *metric.Decoder) (cs cells) {
	for range d.Count() {
		cs = append(cs, readCell(d))
	}
	return cs
}
