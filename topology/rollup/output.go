package rollup

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/internal/run"
)

// outputSet has a bit for each index into allOutputs, and one more for the quantiles.
type outputSet uint16

var quantileBit = outputSet(1) << len(allOutputs)

const quantileLabel = "quantile"

// result returns an output of a window that has a cell. It returns false if there is none, such as the average of no samples. If a
// group has both numbers and histograms, the histograms count.
func (o Output) result(c, total *cell, seconds float64) (s Sample, exists bool) {
	switch o {
	case Sum:
		return Sample{Value: c.sum}, c.count > 0
	case Count:
		return Sample{Value: float64(c.count)}, c.count > 0
	case Min:
		return Sample{Value: c.min}, c.count > 0
	case Max:
		return Sample{Value: c.max}, c.count > 0
	case Avg:
		return Sample{Value: c.sum / float64(c.count)}, c.count > 0
	case Last:
		return Sample{Value: c.last}, c.series > 0 && c.histogram == nil
	case Series:
		return Sample{Value: float64(c.series)}, c.series > 0
	}
	switch {
	case o == Total && c.histogram != nil:
		s.Histogram = (*Histogram)(cmp.Or(total.histogram, noObservations))
	case o == Total:
		s.Value = total.increase
	case o == Rate && c.histogram != nil:
		s.Histogram = (*Histogram)(metric.Gauge(c.histogram, 1/seconds))
	case o == Rate:
		s.Value = c.increase / seconds
	case c.histogram != nil:
		s.Histogram = (*Histogram)(metric.Gauge(c.histogram, 1))
	default:
		s.Value = c.increase
	}
	return s, true
}

// quantile returns a quantile of a cell, or false if it has no observations.
func (c *cell) quantile(q float64) (Sample, bool) {
	if c.histogram != nil {
		return Sample{Value: c.histogram.Quantile(q)}, c.histogram.Count > 0
	}
	return Sample{Value: c.quantiles.Quantile(q)}, c.quantiles.Count() > 0
}

// emitWindow emits the results of a group for the window of a level that has just closed. There are none if the window is not
// complete, or if the end of its cell is 0.
func (m *merger) emitWindow(r *mergedRule, level int, labels metric.Labels, g *mergedGroup, c *cell, complete bool) (err error) {
	former, shown := g.levels[level].shown, &g.levels[level].shown
	*shown, complete = 0, complete && c.end != 0
	if former == 0 && !complete {
		return nil
	}
	if c.histogram != nil && c.count > 0 && !m.replaying {
		m.i.Ctx.Warn(m.operator, fmt.Errorf("rule %s has both numbers and histograms in group %v, and leaves the numbers out of its increase: "+
			"select one kind, or group by a label that tells them apart", r.Name, labels))
	}
	prefix, suffix := r.Name+":"+labels.Name()+":", intervalText(r.Every[level])
	send := func(bit outputSet, output string, labels metric.Labels, s Sample, exists bool) {
		if exists && complete {
			*shown, r.results[level], r.written = *shown|bit, r.results[level]+1, r.closed
		} else if s = (Sample{Stale: true}); former&bit == 0 {
			return
		}
		if err == nil && !m.replaying {
			s.Labels, s.Time = Labels(labels.With(metric.NameLabel, prefix+output+suffix)), run.At(r.closed)
			err = emit(m.i, m.next, s.Labels.String(), s, r.closed)
		}
	}
	for _, o := range r.Outputs {
		s, exists := o.result(c, &g.total, r.Every[level].Seconds())
		send(1<<slices.Index(allOutputs, o), string(o), labels, s, exists)
	}
	if own := labels.Get(quantileLabel); own != "" { // of a summary. Prometheus resolves such a conflict in the same way.
		labels = labels.With("exported_"+quantileLabel, own)
	}
	for _, q := range r.Quantiles {
		s, exists := c.quantile(q)
		send(quantileBit, quantileLabel, labels.With(quantileLabel, strconv.FormatFloat(q, 'g', -1, 64)), s, exists)
	}
	return err
}
