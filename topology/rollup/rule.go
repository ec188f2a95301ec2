package rollup

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/engine/rollupinfo"
	"github.com/leatlog/leat/internal/metric"
)

// Output is a number that a rule computes for each group and window.
type Output string

// The outputs. The comments name the PromQL that gives the same result at the end of the window.
const (
	// Sum is the sum of all samples: sum(sum_over_time(x)).
	Sum Output = "sum"
	// Count is the number of samples: sum(count_over_time(x)).
	Count Output = "count"
	// Min is the smallest sample: min(min_over_time(x)).
	Min Output = "min"
	// Max is the greatest sample: max(max_over_time(x)).
	Max Output = "max"
	// Avg is Sum divided by Count.
	Avg Output = "avg"
	// Last is the sum of the latest values of the series: sum(x). A series counts until its stale marker, and for at most five
	// minutes after its last sample.
	Last Output = "last"
	// Series is the number of the series that count for Last: count(x).
	Series Output = "series"
	// Increase is how much the counters or histograms have grown. The growth between two samples belongs to the window of the
	// later one. Unlike increase in PromQL, it is not extrapolated, so the increases of all windows add up to the real growth.
	Increase Output = "increase"
	// Rate is Increase for each second.
	Rate Output = "rate"
	// Total is the sum of all increases so far, including those that came too late for their windows. It is a counter that does not
	// fall when a series restarts or ends. Its first result follows an extra sample with the value before the window, so that PromQL
	// sees the first growth too. It starts again at zero if its group has had no series for Config.MaxDelay, or if it has become
	// too large to show further increases. After a reset of the app or the restore of an earlier savepoint, it leaves out the windows that
	// it has had before, and then starts again at zero.
	Total Output = "total"
)

var allOutputs = []Output{Sum, Count, Min, Max, Avg, Last, Series, Increase, Rate, Total}

// Rule says which series are aggregated, and how. The time of a result is the end of its window. A window includes its end, but not
// its start.
//
// A rule keeps its state as long as it has its name. After an edit, results whose meaning is the same continue without a gap. Those
// that are new, or whose group has gained or lost series, begin with their next complete window, and a [Total] of such a group
// continues. Results that the rule no longer has get a stale marker. The totals of a removed rule first get the growth of its open windows.
type Rule struct {
	// Name is unique in the rollup, and has letters, digits and underscores.
	Name string
	// Match selects series as in PromQL, such as `http_requests_total{status=~"5.."}` or `{__name__=~"node_.+"}`.
	Match string
	// RelabelInput changes the labels of the selected series before they are grouped. A series that it drops does not count.
	RelabelInput []Relabel `json:",omitempty"`
	// By has the labels that the results keep, or Without those that they lose. If both are nil, each series is a group of its own.
	// An empty By that is not nil keeps no label. The name of the metric always stays. So does the label le, which merges classic
	// histograms bucket by bucket, unless Without has it.
	By, Without []string
	// Every has the lengths of the windows, in whole seconds. Each is a multiple of the one before, and is computed from it.
	Every []time.Duration
	// Outputs are the numbers to compute. Native and exponential histograms have only Increase, Rate, Total and Series.
	Outputs []Output
	// Quantiles, such as 0.99, are estimated from all samples of gauges, within 1 % of their value, and from the Increase of native
	// and exponential histograms. Their output is called quantile, and has a label with that name.
	Quantiles []float64
	// As is the name of the results, in which {rule}, {metric}, {output} and {interval} are replaced. "{metric}" keeps the name of
	// the metric. The default, "{rule}:{metric}:{output}{interval}", gives names such as job:http_requests_total:rate1m.
	As string
	// RelabelResults changes the labels of the results, including their names. It must not make two results the same series.
	RelabelResults []Relabel `json:",omitempty"`
	// FromZero counts the first value of a new counter as an increase. That is right for a counter that appears with its first
	// event, but causes a spike if an old counter gets other labels, comes from a new sender, or returns after the rollup has forgotten
	// it. By default the first value counts only if the sender says when the counter has started, and the rollup would have seen an
	// earlier sample. FromZero does not apply in the first five minutes of the topic, or in the first fifteen if its oldest records are deleted.
	FromZero bool
}

// Config configures a rollup. A duration of zero has the default.
//
// A result is emitted Grace after its window ends, unless a series in its own group is behind. A series is behind if its samples
// are more than half of Grace old when they arrive. A series that merely falls silent delays nothing. If all input stops, time stands still.
type Config struct {
	Rules []Rule
	// Grace is how long a window stays open after its end. Default: 15 seconds.
	Grace time.Duration
	// Silence is the longest wait for a sender that has a backlog but sends nothing: for all senders after an outage, and for a series
	// that is behind. Default: 2 minutes.
	Silence time.Duration
	// MaxDelay is how far a series can be behind the newest sample and still keep its groups' windows open. It is also how long a series without
	// samples is remembered, if that is more than 15 minutes, so that its growth counts when it returns. Default: 55 minutes,
	// because Prometheus rejects results that are an hour old.
	MaxDelay time.Duration
}

// Validate returns an error that lists every mistake in the configuration, or nil if there are none. Topology.Build reports
// the same mistakes.
func (c Config) Validate() error {
	if mistakes := c.mistakes(); len(mistakes) > 0 {
		return mistakes
	}
	return nil
}

func (c Config) mistakes() (mistakes rollupinfo.Mistakes) {
	add := func(rule int, field, message string) {
		mistakes = append(mistakes, rollupinfo.Mistake{Rule: rule, Field: field, Message: message})
	}
	for i, d := range []time.Duration{c.Grace, c.Silence, c.MaxDelay} {
		if d != 0 && d < 100*time.Millisecond {
			add(-1, []string{"Grace", "Silence", "MaxDelay"}[i], fmt.Sprintf("%v is too short: use at least 100ms", d))
		}
	}
	if l := c.limits(); len(mistakes) == 0 && l.MaxDelay < l.Grace {
		add(-1, "MaxDelay", "the greatest delay is shorter than the grace, and would cut it short: raise it, or lower the grace")
	}
	var valid []*rule
	for i, r := range c.Rules {
		complain := func(field, format string, arguments ...any) {
			add(i, field, fmt.Sprintf(format, arguments...))
		}
		if r.Name != "" && slices.ContainsFunc(c.Rules[:i], func(earlier Rule) bool { return earlier.Name == r.Name }) {
			complain("Name", "an earlier rule is called %q too: give each its own name", r.Name)
		}
		before := len(mistakes)
		r.check(complain)
		if len(mistakes) == before {
			valid = append(valid, newRule(r))
			valid[len(valid)-1].checkNames(valid[:len(valid)-1], complain)
		}
	}
	return mistakes
}

var validName = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_]{0,99}$`)

// maxLevels limits Rule.Every.
const maxLevels = 8

func (r *Rule) check(complain func(field, format string, arguments ...any)) {
	if r.Name == "" {
		complain("Name", "the rule has no name: give it one, such as by_job")
	} else if !validName.MatchString(r.Name) {
		complain("Name", "%q cannot begin the name of a metric: give the rule a name of letters, digits and underscores, such as by_job", r.Name)
	}
	if _, err := metric.ParseSelector(r.Match); err != nil {
		complain("Match", "%v", err)
	}
	if _, err := newRelabeler(r.RelabelInput); err != nil {
		complain("RelabelInput", "%v", err)
	}
	if _, err := newRelabeler(r.RelabelResults); err != nil {
		complain("RelabelResults", "%v", err)
	}
	if r.By != nil && r.Without != nil {
		complain("Without", "the rule has both by and without: remove one of them")
	}
	if slices.Contains(r.Without, metric.NameLabel) {
		complain("Without", "a group always has one metric: remove %s", metric.NameLabel)
	}
	if len(r.Every) == 0 || len(r.Every) > maxLevels {
		complain("Every", "the rule has %d intervals: give it 1 to %d, such as 1m", len(r.Every), maxLevels)
	}
	for i, d := range r.Every {
		if d < time.Second || d%time.Second != 0 {
			complain("Every", "the interval is %v: use whole seconds", d)
			break
		}
		if i > 0 && (d <= r.Every[i-1] || d%r.Every[i-1] != 0) {
			complain("Every", "%s is computed from %s, so it must be a multiple of that: order the intervals like 10s, 1m, 1h", intervalText(d), intervalText(r.Every[i-1]))
		}
	}
	if len(r.Outputs)+len(r.Quantiles) == 0 {
		complain("Outputs", "the rule computes nothing: give it quantiles, or outputs from %v", allOutputs)
	}
	for i, o := range r.Outputs {
		if !slices.Contains(allOutputs, o) {
			complain("Outputs", "unknown output %q: use one of %v", o, allOutputs)
		} else if slices.Index(r.Outputs, o) < i {
			complain("Outputs", "the output %s is there twice: remove one", o)
		}
	}
	for i, q := range r.Quantiles {
		if !(q >= 0 && q <= 1) || slices.Index(r.Quantiles, q) < i {
			complain("Quantiles", "the quantile %v is out of range or is there twice: use different numbers from 0 to 1, such as 0.99", q)
		}
	}
}

// intervalText returns an interval in its largest unit, such as 90s or 1h.
func intervalText(d time.Duration) string {
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute} {
		if d%unit == 0 {
			return fmt.Sprintf("%d%c", d/unit, "dhm"[i])
		}
	}
	return fmt.Sprintf("%ds", d/time.Second)
}

// rule is a valid Rule, prepared for use. All tasks share it.
type rule struct {
	Rule
	id uint32
	// version is a hash of what decides about the group of a series.
	version          uint64
	selector         metric.Selector
	inputs, renaming relabeler
	// every is Rule.Every in milliseconds.
	every []int64
	// results has what a window of each of these lengths can emit.
	results [][]result
	// replacesInput is set if queries cannot tell the results from the selected series. The receivers change to new rules at other
	// times than the collectors, so they can still pass such a series through. The rule leaves it out then, or sums would have it twice.
	replacesInput bool
}

// leavesOut reports whether the last sample of a series does not count, because the server has it.
func (r *rule) leavesOut(s *series) bool { return r.replacesInput && s.kind&hasPassed != 0 }

func newRule(r Rule) *rule {
	c := &rule{Rule: r, id: uint32(xxhash.Sum64String(r.Name)), replacesInput: r.As == metricPlaceholder && len(r.RelabelResults) == 0}
	c.selector, _ = metric.ParseSelector(r.Match) // Check reports these errors
	c.inputs, _ = newRelabeler(r.RelabelInput)
	c.renaming, _ = newRelabeler(r.RelabelResults)
	for _, d := range r.Every {
		c.every = append(c.every, d.Milliseconds())
		c.results = append(c.results, r.resultsOf(d))
	}
	sorted := func(names []string) []string { return slices.Sorted(slices.Values(names)) }
	c.version = xxhash.Sum64(fmt.Appendf(nil, "%q %q %t %q %q", c.selector, c.inputs, r.By == nil, sorted(r.By), sorted(r.Without)))
	return c
}

// windowEnd returns the end of the shortest window that contains a time, and lastEnd the greatest such end up to a time.
func (r *rule) windowEnd(time int64) int64 { return r.lastEnd(time + r.every[0] - 1) }
func (r *rule) lastEnd(time int64) int64   { return time / r.every[0] * r.every[0] }

// has reports whether the rule has any of some outputs.
func (r *Rule) has(outputs ...Output) bool {
	return slices.ContainsFunc(r.Outputs, func(o Output) bool { return slices.Contains(outputs, o) })
}

// bucketLabel has the upper bound of a bucket of a classic histogram.
const bucketLabel = "le"

// keeps reports whether the groups have a label.
func (r *rule) keeps(name string) bool {
	switch {
	case name == metric.NameLabel || name == metric.TenantLabel:
		return true
	case r.By == nil:
		return !slices.Contains(r.Without, name)
	}
	return name == bucketLabel || slices.Contains(r.By, name)
}

// input returns the labels with which the rule groups a series, or "" if the series does not count.
func (r *rule) input(labels metric.Labels) metric.Labels {
	if !r.selector.Matches(labels) {
		return ""
	}
	return r.inputs.apply(labels)
}

// appendGroup appends the labels of the group for a result of input. Senders disagree on whether a bound is "1" or "1.0", so a group
// always has the latter. bound is the spelling of the series if that is another one.
func (r *rule) appendGroup(dst []byte, labels metric.Labels) (group []byte, bound string) {
	for name, value := range labels.All() {
		if !r.keeps(name) {
			continue
		}
		if name == bucketLabel {
			if number, err := strconv.ParseFloat(value, 64); err == nil && boundText(number) != value {
				bound, value = value, boundText(number)
			}
		}
		dst = metric.AppendLabel(dst, name, value)
	}
	return dst, bound
}

// boundText returns the bound of a bucket as Prometheus 3 stores it.
func boundText(bound float64) string {
	text := strconv.FormatFloat(bound, 'g', -1, 64)
	if metric.IsFinite(bound) && !strings.ContainsAny(text, ".e") {
		text += ".0"
	}
	return text
}

// text describes the rule for people.
func (r *rule) text() string {
	var outputs, every []string
	for _, o := range r.Outputs {
		outputs = append(outputs, string(o))
	}
	for _, q := range r.Quantiles {
		outputs = append(outputs, fmt.Sprintf("p%.6g", 100*q))
	}
	for _, d := range r.Every {
		every = append(every, intervalText(d))
	}
	return strings.Join(outputs, ", ") + " of " + r.seriesText() + " every " + strings.Join(every, ", ")
}

// seriesText describes the groups of the rule.
func (r *rule) seriesText() string {
	switch {
	case r.By != nil:
		return r.Match + " by (" + strings.Join(r.By, ", ") + ")"
	case r.Without != nil:
		return r.Match + " without (" + strings.Join(r.Without, ", ") + ")"
	}
	return r.Match
}

// planned describes the rule for the plan of an app.
func (r *rule) planned() rollupinfo.Rule {
	p := rollupinfo.Rule{Name: r.Name, Series: r.seriesText(), Version: strconv.FormatUint(r.version, 36), Relabeling: r.renaming.String(), FromZero: r.FromZero}
	for _, result := range slices.Concat(r.results...) {
		p.Results = append(p.Results, rollupinfo.RuleResult{Name: r.nameOf(result), Meaning: result.meaning()})
	}
	return p
}

func (c Config) limits() limits {
	return limits{
		Grace:    cmp.Or(c.Grace, metric.DefaultGrace).Milliseconds(),
		Silence:  cmp.Or(c.Silence, metric.DefaultSilence).Milliseconds(),
		MaxDelay: cmp.Or(c.MaxDelay, metric.DefaultMaxDelay).Milliseconds(),
	}
}
