package rollup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// census holds the collector-wide statistics for the console. Per-rule counts are in collectedRule.
type census struct {
	// figures caches the last report. It is nil when the report must be recomputed.
	figures *rollupinfo.Figures
	resets  int64
	// removed is the number of removed series whose labels are still counted.
	removed int
	// survey is the survey in progress, or nil.
	survey   *survey
	surveyor surveyor
}

// maxCountedLabels limits the memory that a sender can consume by inventing new label names.
const maxCountedLabels = 200

// countLabels adds a series' label values to the rule's cardinality estimates.
func (r *collectedRule) countLabels(labels metric.Labels) {
	for name, value := range labels.All() {
		l := r.labels[name]
		if l == nil && len(r.labels) < maxCountedLabels {
			l = &rollupinfo.LabelFigures{Name: strings.Clone(name), Kept: r.keeps(name)}
			r.labels[l.Name] = l
		}
		if l != nil {
			l.Hashes.Add(uint32(xxhash.Sum64String(value)))
		}
	}
}

// recount notes that series were removed. The cardinality estimates don't support removal, so it rebuilds them once a
// tenth of the series are gone.
func (c *collector) recount(removed int) error {
	c.census.removed += removed
	if c.census.removed <= c.slots.Len()/10 {
		return nil
	}
	c.census.removed = 0
	for _, r := range c.rules {
		clear(r.labels)
	}
	return c.eachLabels(func(slot int32, labels metric.Labels) {
		for g := range c.at(slot).groups.all {
			g.rule.countLabels(g.rule.input(labels))
		}
	})
}

// slowest is the series that is furthest behind, with the time of its last sample. It is zero if no series is behind.
type slowest struct {
	id   uint64
	time int64
}

func (w *slowest) note(s *series) {
	if w.time == 0 || s.time < w.time {
		*w = slowest{s.id, s.time}
	}
}

// takeCensus counts the series of each rule for the next report.
func (c *collector) takeCensus() {
	if c.head.isPaused() { // after an outage all series look silent, so keep the previous counts
		return
	}
	for _, r := range c.rules {
		r.series = 0
		r.step = 0
	}
	for _, s := range c.all() {
		if s.kind&isStale != 0 || s.silence(&c.head.moment) > max(c.head.Limits.Silence, 2*int64(s.step)) {
			continue
		}
		for g := range s.groups.all {
			if !g.rule.leavesOut(s) {
				g.rule.series++
				g.rule.step = max(g.rule.step, int64(s.step))
			}
		}
	}
	for _, r := range c.rules {
		r.presence.note(c.head.Clock, r.series > 0)
		// Flag a series with fewer than about two samples per window, but only for outputs that depend on the sample count.
		// The threshold is 1.8, to allow for jitter.
		if 9*r.step > 5*r.every[0] && (len(r.Quantiles) > 0 || r.has(Sum, Count, Min, Max, Avg, Increase, Rate)) {
			r.Sparse = cmp.Or(r.Sparse, c.head.Clock+1)
		} else {
			r.Sparse = 0
		}
	}
	if slices.ContainsFunc(c.rules, c.isDelayed) {
		c.i.Ctx.Warn(c.operator, fmt.Errorf("%s: if its sender is not catching up, correct its clock or lower max_delay", c.Rollup().Wait()))
	}
}

// isDelayed reports whether a group of a rule is so far behind that queries no longer find its last results.
func (c *collector) isDelayed(r *collectedRule) bool {
	return r.slowest.time != 0 && r.slowest.time < c.head.Newest-lookback
}

// presence detects that a rule's series have disappeared, for example because their metric was renamed. The series
// count would reveal this much too late, since a collector keeps ended series for about an hour.
//
// However, the series of a periodic job also come and go. So series count as ended only if they were present for
// three minutes without a break, and have now been absent for five minutes and for twice as long as ever before. All
// times are moment.Clock values.
type presence struct {
	// seen is set once the rule has had any series. since and until then bound the latest period in which it had some.
	seen, gone   bool
	since, until int64
	longestPause int64
}

const steadyPresence = int64(3 * time.Minute / time.Millisecond)

func (p *presence) note(now int64, hasSeries bool) {
	if hasSeries {
		if p.seen && p.gone {
			p.longestPause = max(p.longestPause, now-p.until)
		}
		if !p.seen || p.gone {
			p.since = now
		}
		p.seen = true
		p.until = now
	}
	p.gone = !hasSeries
}

func (p *presence) hasEnded(now int64) bool {
	return p.gone && p.until-p.since >= steadyPresence && now-p.until > max(lookback, 2*p.longestPause)
}

// findings are a collector's observations about a rule. A merger combines the findings of all collectors, because a
// rule's series may all be in one partition.
type findings struct {
	// Settled is set once the rule has run long enough to have seen its series. Series is the number of series, or 0 if
	// they have ended.
	Settled bool
	Series  int64
	// Labels has one bit per label in By or Without, sorted by name. A bit is set if some series has that label.
	Labels uint64
	// Step is the sample interval of a series that has persistently been too sparse for the rule's windows, or 0.
	Step int64
	// Twin names an input series that has the same labels as one of the rule's results, or is "".
	Twin string
}

// groupLabels returns the label names that the bits in findings.Labels stand for.
func (r *rule) groupLabels() []string {
	names := slices.Sorted(slices.Values(slices.Concat(r.By, r.Without)))
	return names[:min(len(names), 64)]
}

func (c *collector) findings(r *collectedRule) findings {
	f := findings{Settled: c.head.Requested-max(r.Edited, c.head.FirstClock) >= c.head.Limits.Silence, Series: r.members, Twin: c.findTwin(r)}
	if r.presence.hasEnded(c.head.Clock) {
		f.Series = 0
	}
	for i, name := range r.groupLabels() {
		if r.labels[name] != nil || len(r.labels) == maxCountedLabels {
			f.Labels |= 1 << i
		}
	}
	if r.Sparse != 0 && c.head.Clock-r.Sparse >= 3*r.step { // wait three intervals, so that one missed scrape causes no warning
		f.Step = r.step
	}
	return f
}

// updateDoubts recomputes each rule's warning, and logs it if it changed.
func (m *merger) updateDoubts() {
	if m.replaying {
		return
	}
	for _, r := range m.rules {
		former := r.doubt
		r.doubt = m.doubt(r)
		if r.doubt != former && r.doubt != "" {
			m.warn("rule %s: %s", r.Name, r.doubt)
		}
	}
}

// doubt returns a warning if a rule may not be doing what its author intended, or "".
func (m *merger) doubt(r *mergedRule) string {
	if r.conflict != "" {
		return r.conflict
	}
	all := findings{Settled: len(m.reports) > 0}
	alike := 0
	for _, report := range m.reports {
		if own := report.rules[r.id]; own != nil && own.Version == r.version {
			all = findings{all.Settled && own.Settled, all.Series + own.Series, all.Labels | own.Labels, max(all.Step, own.Step), max(all.Twin, own.Twin)}
			alike++
		}
	}
	if alike < len(m.reports) {
		if alike == 0 || !all.Settled { // a rolling deploy may be in progress, so don't warn yet
			return ""
		}
		return "not all processes have this version of it, so its results are incomplete: give all processes the same rules"
	}
	var missing []string
	for i, name := range r.groupLabels() {
		if all.Labels&(1<<i) == 0 {
			missing = append(missing, name)
		}
	}
	switch {
	case all.Twin != "":
		return fmt.Sprintf("a sender has the series %s, which is also one of its results: if the results come back from their server, stop that; "+
			"otherwise let the rule select that series too", all.Twin)
	case all.Step > 0:
		return fmt.Sprintf("a sender has a sample only every %v, so windows of %s have one, two or none, and their results jump: "+
			"use windows of at least two intervals, or the output total", (time.Duration(all.Step) * time.Millisecond).Round(time.Second), intervalText(r.Every[0]))
	case !all.Settled:
	case all.Series == 0:
		return r.unmatchedDoubt()
	case r.By != nil && len(missing) > 0, len(missing) > 0 && all.Labels == 0:
		return fmt.Sprintf("none of its series has the label %s: check the spelling", strings.Join(missing, " or "))
	}
	return ""
}

// unmatchedDoubt returns the warning for a rule that matches no series.
func (r *mergedRule) unmatchedDoubt() string {
	return "no series matches " + r.Match + ": check the name of the metric and the labels"
}

// Rollup returns statistics for the console. It also advances any survey that the console has requested.
func (c *collector) Rollup() *rollupinfo.Figures {
	c.continueSurvey()
	if c.census.figures != nil {
		return c.census.figures
	}
	f := &rollupinfo.Figures{Series: int64(c.slots.Len()), Resets: c.census.resets, Survey: c.census.surveyor.ask}
	for _, r := range c.rules {
		rule := rollupinfo.RuleFigures{Name: r.Name, Text: r.text(), In: r.series, Since: r.Since}
		if r.slowest.time != 0 {
			rule.HeldAt = r.slowest.time
			rule.HeldBy = c.nameOf(r.slowest.id)
			f.Add(&rollupinfo.Figures{HeldRule: r.Name, HeldBy: rule.HeldBy, HeldAt: rule.HeldAt, Delayed: c.isDelayed(r)})
		}
		for _, l := range r.labels {
			rule.Labels = append(rule.Labels, rollupinfo.LabelFigures{Name: l.Name, Kept: l.Kept, Hashes: slices.Clone(l.Hashes)})
		}
		f.Rules = append(f.Rules, rule)
	}
	c.census.figures = f
	return f
}

// Rollup returns the figures for the console.
func (m *merger) Rollup() *rollupinfo.Figures {
	f := &rollupinfo.Figures{Results: m.recent.find}
	for _, r := range m.rules {
		f.Rules = append(f.Rules, rollupinfo.RuleFigures{Name: r.Name, Text: r.text(), Out: r.shown, Doubt: r.doubt, Unmatched: r.doubt == r.unmatchedDoubt(),
			Written: r.written, Closed: r.lastEnd(m.head.Watermark), Every: r.every[0]})
	}
	return f
}
