package rollup

import (
	"cmp"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/topology/internal/run"
)

// of returns this result's value for a window's cell. It handles every output except Total. It returns false if the
// value is undefined, such as the average of no samples. If a group contains both floats and histograms, the
// histograms take precedence.
func (r *result) of(c *cell) (s Sample, exists bool) {
	switch r.output {
	case "":
		return c.quantile(r.quantile)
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
	case Rate:
		return c.rate(r.every.Milliseconds()), c.hasSeries()
	}
	if c.histogram != nil {
		return Sample{Histogram: (*Histogram)(metric.Gauge(c.histogram, 1))}, c.hasSeries()
	}
	return Sample{Value: c.increase + c.withheld}, c.hasSeries()
}

// lacksSamples reports whether a window's samples don't tell this result's value, although its group has series.
func (r *result) lacksSamples(l *level) bool {
	switch r.output {
	case Increase:
		return l.cell.measured == 0
	case Rate:
		return !l.cell.hasRate(r.every.Milliseconds())
	case Total: // repeating the total would claim that the counters stood still
		return l.cell.samples == 0 && !l.grown
	}
	return false
}

// staysValid reports whether this result's previous value still applies in a window that lacks samples, so that it needs
// no stale marker. A total is valid for as long as its counters are, and a rate until their next samples are due.
func (r *result) staysValid(c *cell) bool {
	return r.output == Total || (r.output == Rate && c.rateSum(r.every.Milliseconds()).isRunning)
}

// needsStart reports whether a total's value at the start of the window must be sent too. A new total needs it. So does a
// total that resumes after a pause, unless it grew during the pause: its old value would squeeze that growth into one window.
func (l *level) needsStart(start int64, wasShown, wasSkipped bool) bool {
	grewInPause := l.grown || l.cell.end-l.cell.reach < start
	if wasShown {
		return wasSkipped && l.cell.hasGrowth() && !grewInPause
	}
	isNew := l.before.time == 0 || l.before.time >= start
	return isNew || !grewInPause
}

// quantile returns a quantile of a cell, or false if it has no observations.
func (c *cell) quantile(q float64) (Sample, bool) {
	if c.histogram != nil {
		return Sample{Value: c.histogram.Quantile(q)}, c.histogram.Count > 0
	}
	return Sample{Value: c.quantiles.Quantile(q)}, c.quantiles.Count() > 0
}

// A series can have only one sample per timestamp, so extra samples are offset from a window's end by these numbers
// of milliseconds.
const (
	// endOffset is for the stale marker of a result that was relabeled or removed. Ending a total can take three
	// consecutive timestamps.
	endOffset = 1
	// startOffset is for the value with which a total begins.
	startOffset = 4
)

// emitWindow emits a group's results for the window that has just closed at the given level.
func (m *merger) emitWindow(r *mergedRule, level int, g *mergedGroup) error {
	since := &r.complete
	l := &g.levels[level]
	start := g.closed - r.every[level]
	c := &l.cell
	former := l.shown
	skipped := l.skipped
	isComplete := start >= since.levels[level]
	l.shown = 0
	l.skipped = 0
	hasResults := isComplete && (c.hasSeries() || l.grown)
	if former == 0 && !hasResults {
		return nil
	}
	if c.histogram != nil && c.count > 0 {
		m.warn("rule %s has both numbers and histograms in group %v, and leaves the numbers out of its increase: "+
			"select one kind, or group by a label that tells them apart", r.Name, g.labels)
	}
	if level == 0 && c.withheld < 0 && r.has(Total) {
		m.warn("rule %s has a negative increase in group %v, and leaves it out of the total, because PromQL would see a reset: "+
			"for observations that can be negative, use a native histogram", r.Name, g.labels)
	}
	for i := range r.results[level] {
		result := &r.results[level][i]
		var s, first Sample
		var exists bool
		if result.output == Total {
			s, first, exists = g.totalOf(l)
			exists = exists && g.closed > since.totals
		} else {
			s, exists = result.of(c)
			groupComplete := !g.regrouped || start >= since.version
			quantilesComplete := result.output != "" || c.histogram != nil || start >= since.quantiles
			exists = exists && groupComplete && quantilesComplete && g.hasSeenAll(start, g.closed, since.began)
		}
		wasShown := former&result.bit() != 0
		exists = exists && isComplete
		if exists && result.lacksSamples(l) {
			exists = false
			l.skipped |= result.bit()
			if wasShown && result.staysValid(c) {
				l.shown |= result.bit()
				continue
			}
		}
		if exists {
			l.shown |= result.bit()
			r.written = max(r.written, g.closed)
		} else if wasShown {
			s = Sample{Stale: true}
		} else {
			continue
		}
		if m.replaying {
			continue
		}
		labels := r.labelsOf(result, g.spelled())
		m.noteSeries(r, labels)
		// PromQL sees only differences between samples, so send a new total's starting value first. Date it at most lookback
		// before the result, because a server may refuse older samples.
		if result.output == Total && exists && l.needsStart(start, wasShown, skipped&result.bit() != 0) {
			if err := m.send(labels, first, max(m.growthSince(r, level, g), g.closed-lookback)+startOffset, g.closed); err != nil {
				return err
			}
		}
		s.Recomputed = g.closed <= since.totals
		if err := m.send(labels, s, g.closed, g.closed); err != nil {
			return err
		}
	}
	return nil
}

// growthSince returns the time for a total's starting sample, which is normally the start of the window that has just
// closed. A new rule's first window also includes the growth since the rule was added. Its total starts at that
// earlier time, or the rate would look too high.
func (m *merger) growthSince(r *mergedRule, level int, g *mergedGroup) int64 {
	start := g.closed - r.every[level]
	isFirstWindow := start == r.windowEnd(r.complete.added) && g.levels[level].before.time == 0
	if !isFirstWindow {
		return start
	}
	edited := max(r.complete.added, m.head.Since[r.id][r.every[level]])
	return (edited + 999) / 1000 * 1000 // whole seconds, like the ends of windows
}

// totalOf returns the total at the end and at the start of a level's window.
func (g *mergedGroup) totalOf(l *level) (now, before Sample, exists bool) {
	exists = l.cell.hasSeries() || l.grown
	if l.cell.histogram == nil && (l.cell.hasSeries() || g.total.histogram == nil) {
		return Sample{Value: g.total.value}, Sample{Value: l.before.value}, exists
	}
	h := cmp.Or(g.total.histogram, noObservations)
	earlier := l.before.histogram
	if earlier == nil || earlier.Count == 0 { // use h's layout, because PromQL can't compare different ones
		earlier = &metric.Histogram{Schema: h.Schema, Bounds: h.Bounds, ZeroThreshold: h.ZeroThreshold}
	}
	return Sample{Histogram: (*Histogram)(h)}, Sample{Histogram: (*Histogram)(earlier)}, exists
}

// noteSeries warns if the relabeling has made two results of a window the same series.
func (m *merger) noteSeries(r *mergedRule, labels metric.Labels) {
	if len(r.renaming) == 0 || labels == "" {
		return
	}
	if m.relabeled[labels] {
		m.warn("the relabeling of rule %s turns several results into the series %v, of which a server keeps one: "+
			"to add them up, remove the label with by or without", r.Name, labels)
	}
	m.relabeled[labels] = true
}

// send emits a sample, unless relabeling dropped it. time is the sample's timestamp, and at is the record's.
func (m *merger) send(labels metric.Labels, s Sample, time, at int64) error {
	if labels == "" {
		return nil
	}
	s.Labels = Labels(labels)
	s.Time = run.At(time)
	key := labels.String()
	m.recent.note(key, &s)
	return emit(m.i, m.next, key, s, at)
}

// shownSeries yields the series of a group whose last sample is not a stale marker, with their levels and results.
func (r *mergedRule) shownSeries(g *mergedGroup, yield func(level int, result *result, labels metric.Labels)) {
	for level, results := range r.results {
		for i := range results {
			if g.levels[level].shown&results[i].bit() != 0 {
				yield(level, &results[i], r.labelsOf(&results[i], g.spelled()))
			}
		}
	}
}

// countShown returns the number of series that shownSeries yields.
func (r *mergedRule) countShown(g *mergedGroup) (n int64) {
	for level, results := range r.results {
		for i := range results {
			n += flag(g.levels[level].shown&results[i].bit() != 0)
		}
	}
	return n
}

// spelled returns the group's labels, with the "le" value spelled as in its results.
func (g *mergedGroup) spelled() metric.Labels {
	if g.bound == "" {
		return g.labels
	}
	return g.labels.With(bucketLabel, g.bound)
}

// respell switches the results to the input's spelling of "le" if no series in the window uses the current spelling.
// This keeps existing queries working.
func (m *merger) respell(r *mergedRule, g *mergedGroup, used kind) {
	bound := g.bound
	if used == hasUsualBound {
		bound = ""
	} else if used == hasOtherBound {
		bound = g.otherBound
	}
	if bound == g.bound {
		return
	}
	if !m.replaying {
		r.shownSeries(g, func(_ int, _ *result, labels metric.Labels) { m.ended = append(m.ended, ending{labels, g.closed}) })
	}
	g.bound = bound
	for i := range g.levels {
		g.levels[i].shown = 0
		g.levels[i].skipped = 0
	}
}
