package rollup

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/rollup/metric"
)

// This file keeps rates right when samples are missing or far apart.
//
// A rate is normally a window's increase divided by its length. That assumes that the increase took about one window.
// Suppose that a counter grows by 10 a second, and windows are a minute long. The assumption can fail in three ways:
//
//   - The sender is cut off at 12:00:05. That minute has an increase of 50, but the rate hasn't fallen to 0.8. So each
//     cell records how long its series have been silent, and a group that has fallen silent has no rate.
//   - The sender returns at 12:03, and has lost the samples in between. Its next sample adds 1,750 to the increase, but
//     the rate includes only the share that belongs to the window.
//   - The sender scrapes every three minutes. Again, the rate includes only a share of each sample's growth. Other series
//     in the group may be scraped in the two minutes in between. So the series keeps contributing its last rate until its
//     next sample is due, or the group's rate would be a third of the truth.
//
// Increases and totals are never prorated, so they add up to exactly the counters' growth.

// span is the time over which a sample's growth has accumulated.
type span struct {
	// length is 0 if it isn't known. step is the series' usual interval, which equals length unless samples are missing.
	length, step int64
}

func (p span) hasGap() bool { return p.step < p.length }

// exceeds reports whether one duration is longer than another by more than a scrape's jitter.
func exceeds(a, b int64) bool { return 20*a > 21*b }

// isGap reports whether the time between two samples is so long that a sample must be missing.
func isGap(elapsed, step int64) bool { return 2*elapsed > 3*step }

// spanOf returns the span of the series' next sample.
func (s *series) spanOf(r *metric.Reading) span {
	if r.Delta || s.valueTime == 0 {
		grewSinceStart := r.Start != 0 && r.Start < r.Time && r.Origin != metric.Appeared
		if !grewSinceStart {
			return span{}
		}
		return span{length: r.Time - r.Start, step: r.Time - r.Start}
	}
	elapsed := r.Time - s.valueTime
	step := int64(s.step)
	knowsStep := step != 0 && step < lookback
	if knowsStep && isGap(elapsed, step) {
		return span{length: elapsed, step: step}
	}
	return span{length: elapsed, step: elapsed}
}

// shareIn returns the share of a sample's growth that belongs to the rate of its window. time is the sample's time, and
// every is the window's length.
func (p span) shareIn(time, every int64) float64 {
	if !p.hasGap() && p.length <= every {
		return 1
	}
	// The window's further samples will each cover one step. This sample accounts for the rest of the window.
	end := (time + every - 1) / every * every
	rest := every - (end-time)/p.step*p.step
	if !exceeds(p.length, rest) {
		return 1
	}
	return float64(rest) / float64(p.length)
}

// pace is the last growth of a series that has less than one sample per window.
type pace struct {
	growth
	// length is the time that the growth took.
	length int64
}

// notePace remembers a sample's growth if some rule will need it for windows in which the series has no sample.
func (s *series) notePace(r *metric.Reading, v *verdict) {
	if r.Time <= s.time {
		return
	}
	isSparse := false
	for g := range s.groups.all {
		isSparse = isSparse || (g.rule.hasRate && exceeds(v.span.step, g.rule.every[0]))
	}
	hasInterval := r.Delta || (s.valueTime != 0 && !v.first)
	if isSparse && hasInterval && !v.colliding {
		if s.more == nil {
			s.more = &seriesMore{}
		}
		s.more.pace = &pace{growth: v.growth, length: v.span.length}
	} else if s.hasPace() {
		s.more.pace = nil
		s.trimMore()
	}
}

func (s *series) hasPace() bool { return s.more != nil && s.more.pace != nil }

func (s *series) sendsDeltas() bool { return s.more != nil && len(s.more.deltas) > 0 }

// silenceAt returns how long the series had been silent at the end of a window, or 0 if no sample was overdue. next is the
// time of the series' next sample, or the constant [never] if none has arrived.
func (s *series) silenceAt(end, next int64) int64 {
	silence := end - s.time
	step := cmp.Or(int64(s.step), longestRound)
	if s.sendsDeltas() { // the sender may leave out empty intervals, so s.step says little
		step = 0
		if s.hasPace() {
			step = s.more.pace.length
		}
	}
	isOnlyDelayed := next != never && !isGap(next-s.time, step)
	if silence < step || isOnlyDelayed {
		return 0
	}
	return silence
}

// prorated is the growth from which a cell's rate is computed for windows of one length.
type prorated struct {
	every     int64
	value     float64
	histogram *metric.Histogram
}

// add adds a share of some growth.
func (p *prorated) add(g *growth, share float64) {
	if g.histogram != nil {
		p.histogram = metric.Add(p.histogram, metric.Gauge(g.histogram, share))
	} else {
		p.value += g.value * share
	}
}

func (c *cell) indexOfProrated(every int64) int {
	return slices.IndexFunc(c.prorated, func(p prorated) bool { return p.every == every })
}

// proratedFor returns the cell's growth for the rate of a window length.
func (c *cell) proratedFor(every int64) prorated {
	if i := c.indexOfProrated(every); i >= 0 {
		return c.prorated[i]
	}
	return prorated{every: every, value: c.increase, histogram: c.histogram}
}

// ensureProrated returns the cell's entry for a window length. A new entry starts with the cell's increase so far.
func (c *cell) ensureProrated(every int64) *prorated {
	if c.indexOfProrated(every) < 0 {
		c.prorated = append(c.prorated, c.proratedFor(every))
	}
	return &c.prorated[c.indexOfProrated(every)]
}

// prorate adds a sample to the cell's prorated growth. Call it before adding the sample to the increase.
func (c *cell) prorate(r *rule, v *verdict) {
	if r.hasRate {
		for _, every := range r.every {
			if v.span.shareIn(v.time, every) < 1 {
				c.ensureProrated(every)
			}
		}
	}
	for i := range c.prorated {
		p := &c.prorated[i]
		p.add(&v.growth, v.span.shareIn(v.time, p.every))
	}
}

// addPace adds a series' last rate to the windows that end with this cell, and in which the series has no sample.
func (c *cell) addPace(r *rule, p *pace) {
	for _, every := range r.every {
		if c.end%every == 0 && p.time <= c.end-every {
			c.ensureProrated(every).add(&p.growth, float64(every)/float64(p.length))
		}
	}
}

// mergeProrated adds another cell's prorated growth. Call it before merging the increases.
func (c *cell) mergeProrated(other *cell) {
	for _, p := range other.prorated {
		c.ensureProrated(p.every)
	}
	for i := range c.prorated {
		p := &c.prorated[i]
		added := other.proratedFor(p.every)
		p.value += added.value
		p.histogram = metric.Add(p.histogram, added.histogram)
	}
}

// rate returns a window's growth per second. every is the window's length.
func (c *cell) rate(every int64) Sample {
	p := c.proratedFor(every)
	seconds := float64(every) / 1000
	if c.histogram != nil {
		return Sample{Histogram: (*Histogram)(metric.Gauge(cmp.Or(p.histogram, noObservations), 1/seconds))}
	}
	return Sample{Value: p.value / seconds}
}

// isCutShort reports whether all series fell silent so early that more than a tenth of the window is unknown. That doesn't
// apply to deltas, whose senders are silent whenever there is nothing to count.
func (c *cell) isCutShort(every int64) bool { return c.traits&hasDeltas == 0 && c.silence > every/10 }
