package rollup

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/security/printable"
)

// result describes one of the output series that a rule produces for each group.
type result struct {
	// output is "" for a quantile.
	output   Output
	quantile float64
	every    time.Duration
	// name can still contain metricPlaceholder.
	name string
}

const (
	metricPlaceholder = "{metric}"
	defaultName       = "{rule}:{metric}:{output}{interval}"
	quantileLabel     = "quantile"
)

// outputSet has a bit for each index into allOutputs, and one for the quantiles.
type outputSet uint16

func (r *result) bit() outputSet { return 1 << (slices.Index(allOutputs, r.output) + 1) }

func (r *result) meaning() string {
	return cmp.Or(string(r.output), fmt.Sprint("quantile ", r.quantile)) + " every " + intervalText(r.every)
}

// resultsOf returns the rule's results for one window length.
func (r *Rule) resultsOf(every time.Duration) (results []result) {
	name := func(output string) string {
		return strings.NewReplacer("{rule}", r.Name, "{output}", output, "{interval}", intervalText(every)).Replace(cmp.Or(r.As, defaultName))
	}
	for _, o := range r.Outputs {
		results = append(results, result{output: o, every: every, name: name(string(o))})
	}
	ofQuantiles := name(quantileLabel)
	for _, q := range r.Quantiles {
		results = append(results, result{quantile: q, every: every, name: ofQuantiles})
	}
	return results
}

// maxResultNameBytes limits the metric name of a result. A template can repeat a long metric name many times, and a rule has
// such a name for each of its results.
const maxResultNameBytes = 4096

// hasOverlongNames reports whether the results' names would exceed maxResultNameBytes, without computing them.
func (r *Rule) hasOverlongNames(selector metric.Selector) bool {
	template := cmp.Or(r.As, defaultName)
	filled := strings.Count(template, metricPlaceholder)*len(selector.Name()) + strings.Count(template, "{rule}")*len(r.Name)
	return len(template)+filled > maxResultNameBytes
}

// nameOf returns a result's metric name. If the name depends on the input, it still contains metricPlaceholder.
func (r *rule) nameOf(result result) string {
	if r.metric != "" && len(r.inputs) == 0 {
		return strings.ReplaceAll(result.name, metricPlaceholder, r.metric)
	}
	return result.name
}

// labelsOf returns the labels for one of a group's results, or "" if relabeling drops the result.
func (r *rule) labelsOf(result *result, group metric.Labels) metric.Labels {
	if result.output == "" {
		if own := group.Get(quantileLabel); own != "" { // the input is a summary; rename its label, as Prometheus would
			group = group.With("exported_"+quantileLabel, own)
		}
		group = group.With(quantileLabel, strconv.FormatFloat(result.quantile, 'g', -1, 64))
	}
	return r.renaming.apply(group.With(metric.NameLabel, strings.ReplaceAll(result.name, metricPlaceholder, group.Name())))
}

// checkNames complains if two results would be the same series.
func (r *rule) checkNames(earlier seriesOwners, complain func(field, format string, arguments ...any)) {
	has := func(placeholder string) bool { return strings.Contains(cmp.Or(r.As, defaultName), placeholder) }
	switch rest := strings.ReplaceAll(r.results[0][0].name, metricPlaceholder, ""); {
	case strings.ContainsAny(rest, "{}"):
		complain("As", "the name %q has an unknown placeholder: use {rule}, {metric}, {output} and {interval}", r.As)
	case len(r.Outputs) > 1 && !has("{output}"):
		complain("As", "all outputs would have the same name: add {output} to it, or write a rule for each output")
	case len(r.Every) > 1 && !has("{interval}"):
		complain("As", "the results of all intervals would have the same name: add {interval} to it, or write a rule for each interval")
	case r.metric == "" && !has(metricPlaceholder):
		complain("As", "the rule can select several metrics, whose results would have the same name: add {metric} to it")
	}
	if slices.ContainsFunc(r.renaming, func(s relabelStep) bool { return s.Action == "labeldrop" || s.Action == "labelkeep" }) {
		complain("RelabelResults", "results that lose a label would be the same series, and not be added up: remove the label with by or without")
	}
	reported := map[*rule]bool{}
	outline := earlier.numberOf(r.outline())
	var claims []resultSeries
	for _, mine := range slices.Concat(r.results...) {
		series := resultSeries{outline: outline, name: r.nameOf(mine), isQuantile: mine.output == "", quantile: mine.quantile}
		if strings.Contains(series.name, metricPlaceholder) {
			series.metric = r.metric
		}
		switch other := earlier.owners[series]; {
		case other == nil:
			claims = append(claims, series)
		case !reported[other]:
			reported[other] = true
			complain("As", "rule %s has results with the name %s and the same labels: give them another name, or add a label by relabeling", other.Name, series.name)
		}
	}
	for _, series := range claims {
		earlier.owners[series] = r
	}
}

// seriesOwners has the first rule that produces each result.
type seriesOwners struct {
	owners map[resultSeries]*rule
	// outlines numbers the results of [rule.outline], which can be long.
	outlines map[string]int
}

// resultSeries is equal for two results that are certainly the same series.
type resultSeries struct {
	outline int
	// metric is the selected metric, if name still has a placeholder for it.
	name, metric string
	isQuantile   bool
	quantile     float64
}

func newSeriesOwners() seriesOwners { return seriesOwners{map[resultSeries]*rule{}, map[string]int{}} }

func (s seriesOwners) numberOf(outline string) int {
	if _, isKnown := s.outlines[outline]; !isKnown {
		s.outlines[outline] = len(s.outlines)
	}
	return s.outlines[outline]
}

// outline describes everything that determines the labels of a rule's results, apart from their names.
func (r *rule) outline() string {
	kept := r.selector.On(func(name string) bool { return r.keeps(name) && (name != metric.NameLabel || r.metric == "") })
	return fmt.Sprint(kept, r.inputs, r.renaming, r.By == nil, r.sortedBy, r.sortedWithout)
}

// rival returns another rule that produces the same series as r for a group and takes precedence, or nil. Such
// overlaps can only be detected once the series arrive. The rule with shorter windows wins, because it emits first.
// On a tie, the rule that is listed first wins.
func (m *merger) rival(r *mergedRule, group metric.Labels) *mergedRule {
	if r.As == "" {
		return nil
	}
	isEarlier := true
	for _, other := range m.rules {
		isEarlier = isEarlier && other != r
		if other.every[0] > r.every[0] || (other.every[0] == r.every[0] && !isEarlier) {
			continue
		}
		g := other.groups[group]
		isActive := g != nil && (len(g.cells) != 0 || len(g.holds) != 0 || g.levels[0].shown != 0)
		if !isActive || other.As == "" {
			continue
		}
		for _, mine := range slices.Concat(r.results...) {
			labels := r.labelsOf(&mine, group)
			if labels != "" && slices.ContainsFunc(slices.Concat(other.results...), func(theirs result) bool { return other.labelsOf(&theirs, group) == labels }) {
				return other
			}
		}
	}
	return nil
}

// isEcho reports whether a sample is one of the rollup's own results, sent back by a server that also feeds the
// rollup. A rule that keeps the metric name would otherwise keep adding its results to themselves. An echo has
// exactly its group's labels, and the time of a result that was already emitted.
func (s *series) isEcho(r *metric.Reading, watermark int64) bool {
	for g := range s.groups.all {
		if rule := g.rule; r.Time <= watermark && rule.replacesInput && s.id == g.id && r.Time-rule.lastEnd(r.Time) <= startOffset {
			return true
		}
	}
	return false
}

// findTwin looks for a passed-through series with the same labels as one of the rule's results. It returns those
// labels, or "".
func (c *collector) findTwin(r *collectedRule) (twin string) {
	if !r.replacesInput {
		return ""
	}
	for labels, g := range r.groups {
		slot, known := c.find(g.id)
		if !known || !r.leavesOut(c.at(slot)) || !c.at(slot).existsAt(max(c.at(slot).time, c.head.Watermark)) {
			continue
		}
		// If the passed-through series is the group's only member, the group has no results for it to collide with.
		isAlone := g.members == 1 && slices.Contains(slices.Collect(c.at(slot).groups.all), g)
		if text := printable.Shorten(labels.String(), 300); !isAlone && (twin == "" || text < twin) {
			twin = text
		}
	}
	return twin
}
