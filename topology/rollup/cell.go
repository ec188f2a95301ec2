package rollup

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/varint"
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
	// measured counts the samples that show how much their counter grew, which a first value usually doesn't.
	measured int64
	// The counters' combined increase has two parts. Totals include increase, but not withheld. See [series.withhold].
	increase, withheld float64
	// reach is how long before end the earliest growth between two samples began, or 0 if there was none.
	reach int64
	// count, sum, min, max and quantiles cover the float samples, but not histograms.
	count         int64
	sum, min, max float64
	quantiles     sketch.Quantiles
	// series is the number of series at the end of the window, and last the sum of their values.
	series int64
	last   float64
	// missed counts the samples that aren't reflected in c.last, because their series had already been counted with an
	// older value.
	missed int64
	// histogram is the increase of the histograms, or nil if the group has none.
	histogram *metric.Histogram
	// rates has an entry for each window length that ends with this cell, if the rule has the output Rate.
	rates []rateSum
}

// hasSeries reports whether the window received a sample, or a series was still live when the window ended.
func (c *cell) hasSeries() bool { return c.count > 0 || c.series > 0 || c.histogram != nil }

func (c *cell) hasGrowth() bool {
	return c.increase > 0 || (c.histogram != nil && c.histogram.Count > 0)
}

// takeBack subtracts growth that was added by mistake.
func (c *cell) takeBack(g *growth) {
	rest := growth{value: c.increase, histogram: c.histogram}
	rest.subtract(g)
	c.increase = rest.value
	c.histogram = rest.histogram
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
func (c *cell) addSeries(s *series) {
	c.bounds |= s.kind & bounds
	c.series++
	if s.kind&isHistogram != 0 {
		c.histogram = cmp.Or(c.histogram, noObservations)
	} else {
		c.last += s.value
	}
}

// merge adds another cell's aggregates to c. The series count, last values and rates are added only if both windows end
// at the same time. The missed counter is skipped, because the merger needs it only when a cell arrives.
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
		for _, sum := range other.rates {
			c.addRate(sum)
		}
	}
	if other.reach > 0 {
		c.reach = max(c.reach, other.reach+c.end-other.end)
	}
	c.samples += other.samples
	c.measured += other.measured
	c.withheld += other.withheld
	c.count += other.count
	c.sum += other.sum
	c.bounds |= other.bounds
	c.increase += other.increase
	c.histogram = metric.Add(c.histogram, other.histogram)
	if other.quantiles.Count() > 0 {
		c.quantiles = c.quantiles.Merged(other.quantiles)
	}
}

// cellFormat begins an encoded cell. It is negative, because cells from version 0.1 begin with their end. If you
// change it, change rollupinfo.Protocol too.
const cellFormat = -2

func (c *cell) append(dst []byte) []byte {
	dst = metric.AppendInts(dst, cellFormat, c.end, c.samples, c.missed, c.count, c.series, int64(c.bounds))
	for _, f := range [...]float64{c.sum, c.min, c.max, c.last, c.increase} {
		dst = metric.AppendFloat(dst, f, 0)
	}
	var quantiles []byte
	if c.quantiles.Count() > 0 {
		quantiles, _ = c.quantiles.MarshalText() // it never fails
	}
	dst = appendOptional(metric.AppendText(dst, quantiles), c.histogram)
	dst = metric.AppendInts(metric.AppendFloat(dst, c.withheld, 0), c.measured, c.reach)
	return appendList(dst, c.rates, (*rateSum).append)
}

func readCell(d *metric.Decoder) cell {
	first := d.Int()
	if first >= 0 {
		return readOldCell(d, first)
	}
	if first != cellFormat {
		d.Fail()
	}
	c := readAggregates(d, d.Int())
	c.withheld = d.Float(0)
	c.measured = d.Int()
	c.reach = d.Int()
	c.rates = readList(d, readRateSum)
	return c
}

// readOldCell reads the rest of a cell from version 0.1, which didn't add up the samples when it merged cells.
// Version 0.2 rewrites a stored cell only when its series or group changes, so such cells can outlast the upgrade.
func readOldCell(d *metric.Decoder, end int64) cell {
	c := readAggregates(d, end)
	c.samples = max(c.samples, c.count, flag(c.histogram != nil && c.histogram.Count > 0))
	c.measured = c.samples
	return c
}

// readAggregates reads the fields that both formats have.
func readAggregates(d *metric.Decoder, end int64) cell {
	c := cell{end: end, samples: d.Int(), missed: d.Int(), count: d.Int(), series: d.Int(), bounds: kind(d.Int()),
		sum: d.Float(0), min: d.Float(0), max: d.Float(0), last: d.Float(0), increase: d.Float(0)}
	if text := d.Text(); len(text) > 0 && c.quantiles.UnmarshalText(text) != nil {
		d.Fail()
	}
	c.histogram = readOptional(d)
	return c
}

func flag(set bool) int64 { return varint.Bool(set) }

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

func (cs cells) append(dst []byte) []byte { return appendList(dst, cs, (*cell).append) }

func readCells(d *metric.Decoder) cells { return readList(d, readCell) }

// appendList appends the number of items, followed by the items.
func appendList[T any](dst []byte, items []T, appendItem func(*T, []byte) []byte) []byte {
	dst = metric.AppendInts(dst, int64(len(items)))
	for i := range items {
		dst = appendItem(&items[i], dst)
	}
	return dst
}

// readList is the inverse of appendList.
func readList[T any](d *metric.Decoder, readItem func(*metric.Decoder) T) (items []T) {
	for range d.Count() {
		items = append(items, readItem(d))
	}
	return items
}
