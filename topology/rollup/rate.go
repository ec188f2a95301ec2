package rollup

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan/metric"
)

// This file computes rates.
//
// Suppose that a counter grows by 10 a second, and is scraped every 45 seconds. Its minutes have increases of 450 or 900,
// so dividing them by 60 is never right. Instead, a meter measures each series' growth and the time that this growth
// covers. A group's rate is the sum of its series' rates, each weighted by the part of the window for which it counts:
//
//   - A series that is still running counts until the window's end. It does so even without a sample in the window, or a
//     group of slow, staggered series would show only a fraction of its rate.
//   - A series that has ended counts only for the time that its samples cover, or it would overlap with its successor.
//   - An overdue series may have ended, or its sender may be cut off. It is treated as ended if the rest of its group
//     went on without it, and as running if the whole group fell silent.
//
// Increases and totals don't use meters, so they add up to exactly the counters' growth.

// meter measures the rate of one series, for one window length of one rule.
type meter struct {
	// growth is how much the series grew between from and growth.time, in the latest window in which it had samples.
	growth
	from int64
	// every is the window length. end is the end of the next window to report, and samples counts that window's samples.
	every, end int64
	samples    int32
	// patience is how long after growth.time the series becomes overdue. It is 0 if no further sample can be expected.
	patience int32
	// next is the meter for another of the rule's window lengths, or nil.
	next *meter
}

func newMeters(r *rule) (first *meter) {
	for _, every := range r.every {
		first = &meter{every: every, next: first}
	}
	return first
}

// meters yields the series' meters with their groups.
func (s *series) meters(yield func(*group, *meter) bool) {
	for l := s.groups; l != nil; l = l.rest {
		for m := l.meters; m != nil; m = m.next {
			if !yield(l.group, m) {
				return
			}
		}
	}
}

// keepMeters continues the measurements that the series had before the rules were edited.
func (s *series) keepMeters(former *series) {
	for g, m := range s.meters {
		for formerGroup, kept := range former.meters {
			if formerGroup == g && kept.every == m.every {
				next := m.next
				*m = *kept
				m.next = next
			}
		}
	}
}

// isContinuedBy reports whether a sample's growth covers all the time since the series' last value.
func (s *series) isContinuedBy(r *metric.Reading) bool {
	if s.valueTime == 0 || r.Time < s.valueTime || hasNoValue(r) {
		return false
	}
	if hasStart(r) {
		return r.Start <= s.valueTime
	}
	return !r.Delta
}

func hasStart(r *metric.Reading) bool { return r.Start != 0 && r.Start < r.Time }

func (s *series) sendsDeltas() bool { return s.more != nil && len(s.more.deltas) > 0 }

// spanOf returns when a sample's growth began, and how long to wait for the sample after it.
func (s *series) spanOf(r *metric.Reading) (from, patience int64) {
	elapsed := r.Time - s.valueTime
	continues := s.isContinuedBy(r)
	switch {
	case continues && r.Delta: // the sender may be silent while it is idle, so one long delta doesn't promise another
		return s.valueTime, min(elapsed, int64(s.step))
	case continues: // allow for as much jitter as PromQL does
		return s.valueTime, min(s.stepAfter(elapsed)*11/10, lookback)
	case hasStart(r) && r.Origin != metric.Appeared:
		return r.Start, 0
	}
	return r.Time, 0
}

// add measures a sample's growth. The windows before the sample must have been reported.
func (m *meter) add(g *growth, from, patience int64) {
	start := m.end - m.every
	switch {
	case g.time <= start: // the sample's window has been reported, see [cell.rate]
		return
	case m.samples == 0:
		m.growth = growth{}
		m.from = from
		m.end = (g.time + m.every - 1) / m.every * m.every
		m.patience = 0
	case m.samples == 1 && m.covered() > m.every: // don't let a long gap outweigh the window's own samples
		m.growth = m.over(m.time - start)
		m.from = start
	}
	m.growth.add(*g)
	m.time = max(m.time, g.time)
	m.from = min(m.from, from)
	m.patience = max(m.patience, int32(patience))
	m.samples++
}

// takeBack subtracts growth that was measured by mistake.
func (m *meter) takeBack(g *group, mistaken *growth) {
	end := (mistaken.time + m.every - 1) / m.every * m.every
	if end == m.end {
		m.growth.subtract(mistaken)
	} else { // the window has been reported, so its rate no longer accounts for this sample
		g.cells.at(end).addRate(rateSum{every: m.every, samples: -1, due: never})
	}
}

func (m *meter) covered() int64 { return m.time - m.from }

// over returns how much the series grows in a length of time, at the measured rate.
func (m *meter) over(length int64) growth {
	if length == m.covered() {
		return m.growth
	}
	scaled := growth{time: m.time, value: m.value * float64(length) / float64(m.covered())}
	if m.histogram != nil {
		scaled.histogram = metric.Gauge(m.histogram, float64(length)/float64(m.covered()))
	}
	return scaled
}

// report adds the series' rate to the windows that end at or before until. continues is set if a later sample has shown
// that the series kept running.
func (m *meter) report(s *series, g *group, until int64, continues bool) {
	for ; m.end <= until; m.end += m.every {
		sum, counts := m.shareOfWindow(s, continues)
		if !counts {
			return
		}
		g.cells.at(m.end).addRate(sum)
		m.samples = 0
	}
}

// shareOfWindow returns what the series contributes to the window that ends at m.end.
func (m *meter) shareOfWindow(s *series, continues bool) (sum rateSum, counts bool) {
	start := m.end - m.every
	due := m.time + int64(m.patience)
	isNew := m.from > start
	sum = rateSum{every: m.every, samples: int64(m.samples), due: never}
	length := int64(0)
	if m.samples > 0 {
		length = min(m.covered(), m.every)
		sum.newest = m.time
	}
	switch {
	case s.kind&isStale != 0 && m.samples == 1 && !isNew:
		sum.newest = 0 // as in PromQL, one last sample before a failed scrape isn't enough for a rate
	case m.patience == 0 || m.time != s.time || !s.existsAt(m.end): // the series has ended, or its interval is unknown
	case isNew && s.sendsDeltas(): // a burst after an idle time says nothing about the rest of the window
	case continues || due > m.end:
		length = m.end - max(start, m.from)
		sum.isRunning = true
	case due > start && !isNew && !s.sendsDeltas():
		sum.overdue = m.over(m.every - length)
		sum.due = due
	}
	counts = m.samples > 0 || sum.isRunning || sum.due != never
	if counts {
		sum.growth = m.over(length)
	}
	return sum, counts
}

func (m *meter) append(dst []byte) []byte {
	return metric.AppendInts(m.growth.append(dst), m.covered(), m.end-m.time, int64(m.samples), int64(m.patience))
}

func (m *meter) read(d *metric.Decoder) {
	m.growth = readGrowth(d)
	m.from = m.time - d.Int()
	m.end = m.time + d.Int()
	m.samples = int32(d.Int())
	m.patience = int32(d.Int())
}

// rateSum adds up what the meters of a group have reported for one window.
type rateSum struct {
	every int64
	// growth is the series' growth during the window. overdue is what the overdue series add if they are still running.
	growth, overdue growth
	// samples counts the samples that the meters have measured, and newest is the time of the last one, or 0.
	samples, newest int64
	// due is when the first series became overdue, or the constant [never].
	due int64
	// isRunning is set if some series had neither ended nor become overdue at the window's end.
	isRunning bool
}

func (c *cell) addRate(other rateSum) {
	i := c.indexOfRate(other.every)
	if i < 0 {
		i = len(c.rates)
		c.rates = append(c.rates, rateSum{every: other.every, due: never})
	}
	sum := &c.rates[i]
	sum.growth.add(other.growth)
	sum.overdue.add(other.overdue)
	sum.samples += other.samples
	sum.newest = max(sum.newest, other.newest)
	sum.due = min(sum.due, other.due)
	sum.isRunning = sum.isRunning || other.isRunning
}

func (c *cell) indexOfRate(every int64) int {
	return slices.IndexFunc(c.rates, func(sum rateSum) bool { return sum.every == every })
}

func (c *cell) rateSum(every int64) rateSum {
	if i := c.indexOfRate(every); i >= 0 {
		return c.rates[i]
	}
	return rateSum{}
}

// hasRate reports whether a window has enough samples for a rate. every is the window's length.
func (c *cell) hasRate(every int64) bool {
	sum := c.rateSum(every)
	return c.measured > 0 && (sum.newest != 0 || sum.samples != c.measured)
}

// rate returns a window's growth per second. every is the window's length.
//
// Meters miss the samples from before the rule had this rate, and those that arrive after their window was reported. The
// increase includes such samples, so the rate is then computed from the increase.
func (c *cell) rate(every int64) Sample {
	sum := c.rateSum(every)
	grown := sum.growth
	if sum.samples != c.measured {
		grown = growth{value: c.increase + c.withheld, histogram: c.histogram}
	} else if sum.newest < sum.due { // no series outlasted the overdue ones
		grown.value += sum.overdue.value
		grown.histogram = metric.Add(grown.histogram, sum.overdue.histogram)
	}
	seconds := float64(every) / 1000
	if c.histogram != nil {
		return Sample{Histogram: (*Histogram)(metric.Gauge(cmp.Or(grown.histogram, noObservations), 1/seconds))}
	}
	return Sample{Value: grown.value / seconds}
}

func (sum *rateSum) append(dst []byte) []byte {
	dst = sum.overdue.append(sum.growth.append(dst))
	return metric.AppendInts(dst, sum.every, sum.samples, sum.newest, never-sum.due, flag(sum.isRunning))
}

func readRateSum(d *metric.Decoder) rateSum {
	return rateSum{growth: readGrowth(d), overdue: readGrowth(d),
		every: d.Int(), samples: d.Int(), newest: d.Int(), due: never - d.Int(), isRunning: d.Int() != 0}
}
