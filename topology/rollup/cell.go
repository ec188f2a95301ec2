package rollup

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/sketch"
)

// cell is the aggregate of one group in one window. The fields that each sample changes come first, and fit into a line of the cache.
type cell struct {
	// end is that of the window. due is the end of the window with which the cell is sent, which is a later one for late samples.
	end, due int64
	// bounds says how its series spell the label le. regrouped is set if an edit has added series to the group or removed some.
	bounds    kind
	regrouped bool
	// increase is that of the counters.
	increase float64
	// count, sum, min, max and quantiles are about the samples that are numbers.
	count         int64
	sum, min, max float64
	quantiles     sketch.Quantiles
	// series is the number of series at the end of the window, and last the sum of their values.
	series int64
	last   float64
	// histogram is the increase of the histograms, or nil if the group has none.
	histogram *metric.Histogram
}

// hasSeries reports whether the window has had a sample, or has a series at its end.
func (c *cell) hasSeries() bool { return c.count > 0 || c.series > 0 || c.histogram != nil }

// takeBack removes growth that was added.
func (c *cell) takeBack(g *growth) {
	c.increase = max(0, c.increase-g.value)
	if c.histogram != nil && g.histogram != nil && g.histogram.Count > 0 {
		c.histogram = metric.Increase(g.histogram, c.histogram)
	}
}

// noObservations is the increase of a histogram that has not changed.
var noObservations = &metric.Histogram{}

// addValue adds a sample that is a number.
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
		_ = c.quantiles.Add(value) // quantiles leave out infinite values
	}
}

// addSeries adds a series that exists at the end of the window.
func (c *cell) addSeries(s *series) {
	c.bounds |= s.kind & bounds
	c.series++
	if s.kind&isHistogram != 0 {
		c.histogram = cmp.Or(c.histogram, noObservations)
	} else {
		c.last += s.value
	}
}

// merge adds the samples of another cell, and its series if both windows have the same end.
func (c *cell) merge(other *cell) {
	if c.count == 0 {
		c.min = other.min
		c.max = other.max
	} else if other.count > 0 {
		c.min = min(c.min, other.min)
		c.max = max(c.max, other.max)
	}
	if c.end == other.end {
		c.series += other.series
		c.last += other.last
	}
	c.count += other.count
	c.sum += other.sum
	c.bounds |= other.bounds
	c.regrouped = c.regrouped || other.regrouped
	c.increase += other.increase
	c.histogram = metric.Add(c.histogram, other.histogram)
	if other.quantiles.Count() > 0 {
		c.quantiles = c.quantiles.Merged(other.quantiles)
	}
}

func (c *cell) append(dst []byte) []byte {
	dst = metric.AppendInts(dst, c.end, c.due-c.end, c.count, c.series, int64(c.bounds), flag(c.regrouped))
	for _, f := range [...]float64{c.sum, c.min, c.max, c.last, c.increase} {
		dst = metric.AppendFloat(dst, f, 0)
	}
	var quantiles []byte
	if c.quantiles.Count() > 0 {
		quantiles, _ = c.quantiles.MarshalText() // it never fails
	}
	return appendOptional(metric.AppendText(dst, quantiles), c.histogram)
}

func readCell(d *metric.Decoder) cell {
	c := cell{end: d.Int(), due: d.Int(), count: d.Int(), series: d.Int(), bounds: kind(d.Int()), regrouped: d.Int() != 0,
		sum: d.Float(0), min: d.Float(0), max: d.Float(0), last: d.Float(0), increase: d.Float(0)}
	if text := d.Text(); len(text) > 0 && c.quantiles.UnmarshalText(text) != nil {
		d.Fail()
	}
	c.due += c.end
	c.histogram = readOptional(d)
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

// cells are those of one group, in the order in which they are due, and then in that of their windows.
type cells []cell

// sortsAfter reports whether c comes after the cell with the given due time and end.
func (c *cell) sortsAfter(due, end int64) bool {
	return c.due > due || (c.due == due && c.end > end)
}

// at returns a cell, and adds it if it is missing. The result is valid until the next call.
func (cs *cells) at(due, end int64) *cell {
	i := len(*cs)
	for i > 0 && (*cs)[i-1].sortsAfter(due, end) { // most samples belong to one of the last windows
		i--
	}
	if i > 0 && (*cs)[i-1].due == due && (*cs)[i-1].end == end {
		return &(*cs)[i-1]
	}
	*cs = slices.Insert(*cs, i, cell{end: end, due: due})
	return &(*cs)[i]
}

// first returns when the first cell is due, or never.
func (cs cells) first() int64 {
	if len(cs) == 0 {
		return never
	}
	return cs[0].due
}

// take removes and returns the first cell.
func (cs *cells) take() cell {
	c := (*cs)[0]
	*cs = slices.Delete(*cs, 0, 1)
	if cap(*cs) > 4*len(*cs)+8 { // after a backlog
		*cs = slices.Clone(*cs)
	}
	return c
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
