package rollup

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/sketch"
)

// cell is the aggregate of one group in one window.
type cell struct {
	end int64
	// count, sum, min, max and quantiles are about the samples that are numbers.
	count         int64
	sum, min, max float64
	quantiles     sketch.Quantiles
	// series is the number of series at the end of the window, and last the sum of their values.
	series int64
	last   float64
	// increase is that of the counters. histogram is that of the histograms, or nil if the group has none.
	increase  float64
	histogram *metric.Histogram
}

// noObservations is the increase of a histogram that has not changed.
var noObservations = &metric.Histogram{}

// addValue adds a sample that is a number.
func (c *cell) addValue(value float64, quantiles bool) {
	if c.count == 0 {
		c.min, c.max = value, value
	}
	c.count, c.sum, c.min, c.max = c.count+1, c.sum+value, min(c.min, value), max(c.max, value)
	if quantiles {
		_ = c.quantiles.Add(value) // quantiles leave out infinite values
	}
}

// addSeries adds a series that exists at the end of the window.
func (c *cell) addSeries(s *series) {
	if c.series++; s.kind&isHistogram != 0 {
		c.histogram = cmp.Or(c.histogram, noObservations)
	} else {
		c.last += s.value
	}
}

// merge adds the samples of another cell. If that is the next part of a longer window, its series replace those of this cell.
// Otherwise it has other series of the same window.
func (c *cell) merge(other *cell, next bool) {
	if c.count == 0 {
		c.min, c.max = other.min, other.max
	} else if other.count > 0 {
		c.min, c.max = min(c.min, other.min), max(c.max, other.max)
	}
	if next {
		c.series, c.last = 0, 0
	}
	c.count, c.sum, c.series, c.last = c.count+other.count, c.sum+other.sum, c.series+other.series, c.last+other.last
	c.increase, c.histogram = c.increase+other.increase, metric.Add(c.histogram, other.histogram)
	if other.quantiles.Count() > 0 {
		c.quantiles = c.quantiles.Merged(other.quantiles)
	}
}

func (c *cell) append(dst []byte) []byte {
	dst = metric.AppendInts(dst, c.end, c.count, c.series)
	for _, f := range [...]float64{c.sum, c.min, c.max, c.last, c.increase} {
		dst = metric.AppendFloat(dst, f, 0)
	}
	var quantiles []byte
	if c.quantiles.Count() > 0 {
		quantiles, _ = c.quantiles.MarshalText() // it never fails
	}
	if dst = metric.AppendText(dst, quantiles); c.histogram == nil {
		return metric.AppendInts(dst, 0)
	}
	return metric.AppendHistogram(metric.AppendInts(dst, 1), c.histogram)
}

func readCell(d *metric.Decoder) cell {
	c := cell{end: d.Int(), count: d.Int(), series: d.Int(), sum: d.Float(0), min: d.Float(0), max: d.Float(0), last: d.Float(0), increase: d.Float(0)}
	if text := d.Text(); len(text) > 0 && c.quantiles.UnmarshalText(text) != nil {
		d.Fail()
	}
	if d.Int() != 0 {
		c.histogram = d.Histogram()
	}
	return c
}

// cells are those of one group, in the order of their windows.
type cells []cell

// at returns the cell of the window with an end, and adds it if it is missing. The result is valid until the next call.
func (cs *cells) at(end int64) *cell {
	i := len(*cs)
	for i > 0 && (*cs)[i-1].end > end { // most samples belong to one of the last windows
		i--
	}
	if i > 0 && (*cs)[i-1].end == end {
		return &(*cs)[i-1]
	}
	*cs = slices.Insert(*cs, i, cell{end: end})
	return &(*cs)[i]
}

// first returns the end of the first window, or never.
func (cs cells) first() int64 {
	if len(cs) == 0 {
		return never
	}
	return cs[0].end
}

// take removes and returns the first cell.
func (cs *cells) take() cell {
	c := (*cs)[0]
	if *cs = slices.Delete(*cs, 0, 1); cap(*cs) > 4*len(*cs)+8 { // after a backlog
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
