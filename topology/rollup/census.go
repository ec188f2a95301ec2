package rollup

import (
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/metric"
)

// census has what a collector reports to the console, besides the counts in its rules.
type census struct {
	// figures is nil if they have to be computed again.
	figures *plan.RollupFigures
	// slowest is the series with the least promise, and slowestAt is that time. If a request has made the promise, slowest is one of
	// its series, or 0 if it has none in this partition.
	slowest   uint64
	slowestAt int64
	// behind is a series of the request that eventTime.Behind comes from, or 0.
	behind uint64
	// removed is the number of removed series whose labels are still counted.
	removed int
}

// maxCountedLabels limits the memory that a sender can use up with ever new names of labels.
const maxCountedLabels = 200

// countLabels notes the values of the labels of a series.
func (r *collectedRule) countLabels(labels metric.Labels) {
	for name, value := range labels.All() {
		l := r.labels[name]
		if l == nil && len(r.labels) < maxCountedLabels {
			l = &plan.LabelFigures{Name: strings.Clone(name), Kept: r.keeps(name)}
			r.labels[l.Name] = l
		}
		if l != nil {
			l.Add(uint32(xxhash.Sum64String(value)))
		}
	}
}

// recount notes that series were removed. Their values cannot be taken out of the counts, so it counts again when a tenth has gone.
func (c *collector) recount(removed int) error {
	if c.census.removed += removed; c.census.removed <= c.slots.Len()/10 {
		return nil
	}
	c.census.removed = 0
	for _, r := range c.rules {
		clear(r.labels)
	}
	return c.eachLabels(func(slot int32, labels metric.Labels) {
		for g := range c.at(slot).groups.all {
			g.rule.countLabels(labels)
		}
	})
}

// isDelayed reports whether the slowest series or sender is so far behind that queries no longer find the last results.
func (c *collector) isDelayed() bool { return c.census.slowestAt < c.head.Newest-lookback }

// Rollup returns the figures for the console.
func (c *collector) Rollup() *plan.RollupFigures {
	if c.census.figures != nil {
		return c.census.figures
	}
	f := &plan.RollupFigures{Series: int64(c.slots.Len())}
	if at := c.census.slowestAt; at != 0 && at != never {
		if f.HeldAt, f.Delayed = at, c.isDelayed(); c.census.slowest != 0 {
			f.HeldBy = c.nameOf(c.census.slowest)
		}
	}
	for _, r := range c.rules {
		rule := plan.RuleFigures{Name: r.Name, Text: r.text(), In: r.series, Since: r.Since}
		for _, l := range r.labels {
			rule.Labels = append(rule.Labels, plan.LabelFigures{Name: l.Name, Kept: l.Kept, Hashes: slices.Clone(l.Hashes)})
		}
		f.Rules = append(f.Rules, rule)
	}
	c.census.figures = f
	return f
}

// Rollup returns the figures for the console.
func (m *merger) Rollup() *plan.RollupFigures {
	f := &plan.RollupFigures{}
	for _, r := range m.rules {
		rule := plan.RuleFigures{Name: r.Name, Text: r.text(), Written: r.written}
		for _, n := range r.results {
			rule.Out += n
		}
		f.Rules = append(f.Rules, rule)
	}
	return f
}
