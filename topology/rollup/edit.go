package rollup

import (
	"maps"
	"math/big"
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/plan/metric"
)

// This file applies rule changes to a running rollup.
//
// Suppose that a rule with one-minute and one-day windows is edited to match another metric and to add hourly
// windows. The existing metrics' current day must continue, and so must their totals. But the first hour, and the new
// metric's first day, lack the samples from before the edit, and must not be presented as complete.
//
// Each task's store records the rules that its state was built with. The task restores the state under those rules,
// and then adapts it to the program's rules. In a rolling deploy, tasks do this at different times, and may be rolled
// back, so no task can assume anything about the others. Instead, collectors report which results their cells
// support, and since when. A merger emits a result only if every cell in the window supports it:
//
//   - A window can be computed from cells whose length divides its own.
//   - Quantiles need cells with sketches.
//   - A collector knows the labels of all its series, so it can mark the groups that gained or lost series. Only
//     those groups wait for a window that begins after all collectors have switched. Their totals continue, just as
//     when any series appears or ends.
//
// A new rule's totals include all growth after the edit, and a removed rule's totals include all growth before it.
// See retire.go.

// coverage describes which results a collector's cells can support. Each time is the start of the first supported
// window.
type coverage struct {
	// Added is the time of the edit that added the rule, or 0. Unlike the other times, it can lie within a window.
	Added int64
	// Since is the time after which the collector has added all samples.
	Since int64
	// Length is the cells' window length since the time LengthSince. Earlier cells had other lengths, all of which divide
	// FormerLength.
	Length, FormerLength, LengthSince int64
	// QuantilesSince is when the cells started to include quantile sketches. If they have none, it is the constant
	// [never].
	QuantilesSince int64
	// Version is the rule's version, which has applied since VersionSince.
	Version      uint64
	VersionSince int64
	// TotalsSince is the time at which the totals start again, or 0. See rewind.go.
	TotalsSince int64
}

// settings are a valid Config, prepared for use.
type settings struct {
	rules  []*rule
	limits limits
}

func (s settings) equal(rules []*rule, l limits) bool {
	return s.limits == l && slices.EqualFunc(s.rules, rules, func(a, b *rule) bool { return reflect.DeepEqual(a.Rule, b.Rule) })
}

// edit switches from the saved rules to the program's rules.
func (c *collector) edit() error {
	former := c.byID
	regrouping := map[*collectedRule]bool{}
	c.rules = nil
	c.byID = map[uint32]*collectedRule{}
	c.journal.outdated = true
	c.head.Limits = c.configured.limits
	c.head.HasNews = true
	watermark := c.head.Watermark
	latest := max(c.head.Latest, watermark)
	added := map[*collectedRule]int64{} // the newest sample that each new rule has missed
	for _, r := range c.configured.rules {
		kept := former[r.id]
		if kept == nil {
			c.addRule(r, ruleTimes{})
			added[c.byID[r.id]] = max(min(latest, c.head.Clock), watermark) // a sender with a fast clock affects only the rules that select it
			continue
		}
		regrouping[kept] = kept.version != r.version
		if regrouping[kept] {
			kept.Edited = c.head.Clock
		}
		kept.change(r, latest, watermark)
		clear(kept.labels)
		c.rules = append(c.rules, kept)
		c.byID[r.id] = kept
	}
	for _, id := range slices.Sorted(maps.Keys(former)) {
		if c.byID[id] == nil {
			c.retired = append(c.retired, former[id])
		}
	}
	err := c.eachLabels(func(slot int32, labels metric.Labels) {
		if labels == "" {
			return
		}
		s := c.at(slot)
		before := slices.Collect(s.groups.all)
		unedited := *s
		s.leave()
		c.join(s, labels)
		s.keepMeters(&unedited)
		after := slices.Collect(s.groups.all)
		for _, g := range slices.Concat(before, after) {
			r := g.rule
			if missed, isNew := added[r]; isNew {
				added[r] = max(missed, s.time)
			}
			hasMoved := slices.Contains(before, g) != slices.Contains(after, g)
			isRecent := s.time > r.lastEnd(watermark)-max(lookback, r.every[len(r.every)-1]) || s.silence(&c.head.moment) <= c.head.Limits.Silence
			if regrouping[r] && hasMoved && isRecent {
				g.marks.regrouped = true
			}
		}
	})
	for r, missed := range added {
		start := r.windowEnd(missed)
		r.ruleTimes = ruleTimes{
			Edited:   c.head.Clock,
			coverage: coverage{Added: missed, Since: start, Length: r.every[0], FormerLength: r.every[0], QuantilesSince: never, Version: r.version},
		}
		r.change(r.rule, start, watermark)
	}
	return err
}

// change replaces a rule's definition. latest is the time of the newest sample that its cells may contain.
func (r *collectedRule) change(to *rule, latest, watermark int64) {
	r.rule = to
	if r.Length != to.every[0] {
		former := r.Length
		if r.LengthSince > watermark { // cells from before an earlier edit are still open
			divisor := new(big.Int).GCD(nil, nil, big.NewInt(former), big.NewInt(r.FormerLength))
			former = former / divisor.Int64() * r.FormerLength
		}
		r.LengthSince = (latest + r.Length - 1) / r.Length * r.Length
		r.FormerLength = former
		r.Length = to.every[0]
	}
	if len(to.Quantiles) == 0 {
		r.QuantilesSince = never
	} else {
		r.QuantilesSince = min(r.QuantilesSince, latest)
	}
	if r.Version != to.version {
		r.Version = to.version
		r.VersionSince = max(latest, watermark+1)
	}
}

// edit switches from the saved rules to the program's rules.
func (m *merger) edit() {
	former := slices.Concat(m.rules, m.retired)
	since := m.head.Since
	m.rules = nil
	m.retired = nil
	m.head.Retired = map[uint32]int64{}
	m.head.Limits = m.configured.limits
	m.head.Since = map[uint32]map[int64]int64{}
	m.journal.outdated = true
	for _, to := range m.configured.rules {
		r := newMergedRule(to)
		// A new rule's results begin after the latest watermark. Earlier windows may lack cells that arrived before this
		// merger knew the rule, and a removed rule may already have emitted the same series for them.
		begins := int64(0)
		if m.head.Latest > 0 {
			begins = m.head.Latest + 1
		}
		if i := slices.IndexFunc(former, func(was *mergedRule) bool { return was.id == to.id }); i >= 0 {
			m.carryOver(former[i], r)
			begins = former[i].lastEnd(m.head.Watermark)
			former = slices.Delete(former, i, i+1)
			for _, earlier := range since[to.id] {
				begins = max(begins, earlier)
			}
		}
		m.rules = append(m.rules, r)
		m.head.Since[to.id] = map[int64]int64{}
		for _, every := range to.every {
			if time, known := since[to.id][every]; known {
				m.head.Since[to.id][every] = time
			} else {
				m.head.Since[to.id][every] = begins
			}
		}
	}
	for _, removed := range former {
		m.retire(removed)
	}
	for _, report := range m.reports {
		m.noteCellLengths(report)
	}
}

// carryOver moves a rule's groups to its new definition, and ends the result series that the new definition no longer
// produces.
func (m *merger) carryOver(was, r *mergedRule) {
	r.written = was.written
	r.groups = was.groups
	for _, g := range r.groups {
		if !g.expectsSamples() && g.nextEnd(was, m.head.Watermark) > m.head.Watermark { // date stale markers recently, or a server may refuse them
			g.closed = max(g.closed, was.lastEnd(m.head.Watermark-lookback))
		}
		levels := make([]level, len(r.every))
		for i, every := range r.every {
			levels[i].before = g.total
			if slices.Contains(was.every, every) {
				levels[i] = g.levels[slices.Index(was.every, every)]
				levels[i].shown = 0
			}
		}
		was.shownSeries(g, func(level int, former *result, labels metric.Labels) {
			if i := slices.Index(r.every, was.every[level]); i >= 0 {
				for _, now := range r.results[i] {
					if now.output == former.output && r.labelsOf(&now, g.spelled()) == labels {
						levels[i].shown |= now.bit()
						return
					}
				}
			}
			m.ended = append(m.ended, ending{labels, g.closed + endOffset})
		})
		g.levels = levels
	}
}

// noteCellLengths notes which windows cannot be computed from the cells of a collector.
func (m *merger) noteCellLengths(from *report) {
	for id, own := range from.rules {
		for every, since := range m.head.Since[id] {
			if every%own.Length != 0 {
				since = max(since, from.watermark)
			}
			if every%own.FormerLength != 0 {
				since = max(since, own.LengthSince)
			}
			m.head.Since[id][every] = since
		}
	}
}

// completeness records when each kind of a rule's results becomes complete: the start of the first complete window,
// or never.
type completeness struct {
	levels []int64
	// quantiles is when the quantiles of gauges become complete. version is when the groups that gained or lost series in
	// an edit become complete.
	quantiles, version int64
	// totals is the time at which the totals start again.
	totals int64
	// added is when the last collector got the rule, and began is when the last collector started.
	added, began int64
}

func (m *merger) completeness(r *mergedRule) completeness {
	var c completeness
	versions := map[uint64]bool{}
	since := int64(0)
	for _, report := range m.reports {
		own := report.rules[r.id]
		if own == nil {
			since = never
			continue
		}
		since = max(since, own.Since)
		c.quantiles = max(c.quantiles, own.QuantilesSince)
		c.version = max(c.version, own.VersionSince)
		c.totals = max(c.totals, own.TotalsSince)
		c.added = max(c.added, own.Added)
		c.began = max(c.began, report.began)
		versions[own.Version] = true
	}
	if len(versions) > 1 {
		c.version = never
	}
	for _, every := range r.every {
		c.levels = append(c.levels, max(since, m.head.Since[r.id][every]))
	}
	return c
}
