package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// surveyData holds the parts of the Rollups page that reveal sample contents: the metrics and their senders.
type surveyData struct {
	// Counting is set while some tasks are still counting their series. Counted is when the oldest of the counts was
	// taken, in Unix milliseconds, or 0 if there is none yet.
	Counting bool        `json:"counting"`
	Counted  int64       `json:"counted_ms"`
	Live     int64       `json:"live_series"`
	Metrics  []metricRow `json:"metrics"`
	Senders  []senderRow `json:"senders"`
}

type metricRow struct {
	Name   string `json:"name"`
	Series int64  `json:"series"`
	// Estimated is set if Series was extrapolated from only some of the partitions.
	Estimated bool `json:"estimated"`
	// Rules names the rules that match this metric. Selected is the fraction of its series that they match.
	Rules    []string   `json:"rules"`
	Selected float64    `json:"selected"`
	Labels   []labelRow `json:"labels"`
	// Rule is a suggested rule, in YAML. Without lists the labels that it would remove, and Remaining is the number of
	// series that would be left. If there is no suggestion, NoRule explains why.
	Rule      string   `json:"rule,omitempty"`
	Without   []string `json:"without,omitempty"`
	Remaining int64    `json:"remaining,omitempty"`
	NoRule    string   `json:"no_rule,omitempty"`
	// Exact is set if Remaining is an exact count. Share is Series as a fraction of the largest metric's series.
	Exact bool    `json:"-"`
	Share float64 `json:"-"`
}

// Saved returns the percentage of series that the suggested rule would eliminate, rounded down.
func (m metricRow) Saved() int64 { return 100 * (m.Series - m.Remaining) / max(1, m.Series) }

type senderRow struct {
	rollupinfo.Sender
	Instances int64 `json:"instances"`
}

// DelayText describes the delay, which is negative if the clock of the sender is ahead.
func (s senderRow) DelayText() string {
	if s.Delay <= -1000 {
		return duration(-s.Delay) + " ahead"
	}
	return duration(max(0, s.Delay))
}

// shownMetrics is the number of metrics on the page. Each task reports more than that (rollupinfo.SurveyedMetrics),
// because a metric near the cutoff may be missing from some tasks' lists, which makes its total unreliable.
const shownMetrics = 20

// askAll requests path from every responding process. It returns partial results along with any error.
func askAll[T any](ctx context.Context, r *request, a *app, path string, query url.Values) ([]T, error) {
	ctx, cancel := context.WithTimeout(ctx, r.console.partTimeout)
	defer cancel()
	processes := a.facts.Answering()
	answers := make([]T, len(processes))
	var asking errgroup.Group
	asking.SetLimit(askedAtOnce)
	for i, p := range processes {
		asking.Go(func() error {
			var answer T
			err := r.ports.Get(ctx, p.Process, path, query, &answer)
			if err == nil {
				answers[i] = answer
			}
			return err
		})
	}
	return answers, portError(asking.Wait())
}

// survey fetches an operator's series counts from all processes. The first request only starts the count, so the
// initial page load retries briefly. Live updates don't retry.
func (r *request) survey(ctx context.Context, a *app, operator string) (sum *rollupinfo.Survey, complete bool, err error) {
	for attempt := 0; ; attempt++ {
		parts, err := askAll[rollupinfo.Survey](ctx, r, a, status.SurveyPath, url.Values{"operator": {operator}})
		sum = &rollupinfo.Survey{}
		for _, part := range parts {
			if part.IsPlausible() {
				sum.Add(&part)
			} else {
				err = errors.New("a process's response is too large or has invalid numbers")
			}
		}
		if sum.Error != "" {
			err = errors.New(sum.Error)
		}
		complete = sum.Tasks >= max(1, sum.Partitions)
		if complete || err != nil || r.show != nil || attempt == 3 || !pause.For(ctx, 250*time.Millisecond) {
			return sum, complete, err
		}
	}
}

// add merges an operator's survey into d. taken is the set of rule names already in use.
func (d *surveyData) add(s *rollupinfo.Survey, taken map[string]bool) {
	d.Live += s.Series
	if s.Tasks > 0 {
		d.Counted = min(cmp.Or(d.Counted, s.Time), s.Time)
	}
	for i := range s.Metrics[:min(len(s.Metrics), shownMetrics)] {
		d.Metrics = append(d.Metrics, newMetricRow(s, &s.Metrics[i], taken))
	}
	slices.SortStableFunc(d.Metrics, func(a, b metricRow) int { return cmp.Compare(b.Series, a.Series) })
	for i := range d.Metrics {
		d.Metrics[i].Share = float64(d.Metrics[i].Series) / float64(max(1, d.Metrics[0].Series))
	}
	for _, sender := range s.Senders {
		d.Senders = append(d.Senders, senderRow{sender, sender.Instances.Count()})
	}
	// Compare delays in 10-second buckets, so that the rows don't jump around on every update.
	slices.SortFunc(d.Senders, func(a, b senderRow) int {
		return cmp.Or(cmp.Compare(b.Delay/10_000, a.Delay/10_000), cmp.Compare(b.Series, a.Series), cmp.Compare(a.Job, b.Job), cmp.Compare(a.Tenant, b.Tenant))
	})
}

var (
	plainName  = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_:]*$`)
	notInWords = regexp.MustCompile(`\W`)
)

func newMetricRow(s *rollupinfo.Survey, m *rollupinfo.SurveyedMetric, taken map[string]bool) metricRow {
	row := metricRow{Name: m.Name, Estimated: m.Tasks < max(s.Tasks, s.Partitions), Rules: append([]string{}, m.Rules...),
		Selected: float64(m.Selected) / float64(m.Series), Labels: []labelRow{}}
	series, remaining := s.Estimate(m)
	row.Series = series
	var without []string
	for _, l := range m.Labels {
		if rollupinfo.IdentifiesInstance(l.Name) {
			without = append(without, l.Name)
		}
	}
	switch {
	case len(m.Name) > rollupinfo.MaxMetricName || strings.HasSuffix(m.Name, "…"):
		row.NoRule = "Its name is too long to be shown."
	case m.Values("quantile") != nil:
		row.NoRule = "The quantiles of a summary cannot be added up. Use a histogram, or a rule with the output max."
	case !isCounter(s, m):
		row.NoRule = "This metric doesn't look like a counter or a histogram, so its sum may be meaningless. " +
			"If it measures an amount, such as bytes in use, write a rule with the output last."
	case without == nil:
		row.NoRule = "No label identifies an instance, and only you can tell which other labels your queries need."
	case m.Pooled.Count() > 2*m.Series/3: // a saving of under a third could be just an estimation error
		row.NoRule = "Adding up the instances would save less than a third of the series."
	default:
		row.Without = without
		row.Remaining = remaining
		row.Rule = ruleText(m.Name, without, taken)
		row.Exact = m.Pooled.IsExact() && !row.Estimated
	}
	for _, l := range m.Labels {
		row.Labels = append(row.Labels, labelRow{Name: l.Name, Values: min(l.Values.Count(), m.Series), Kept: !slices.Contains(row.Without, l.Name)})
	}
	return row
}

// isCounter reports whether a metric is a counter or belongs to a histogram. Only these metrics can always be added up. A gauge may be
// a timestamp, a ratio or a value that every replica repeats, and its name doesn't reliably say which.
func isCounter(s *rollupinfo.Survey, m *rollupinfo.SurveyedMetric) bool {
	if m.Grows {
		return true
	}
	family, suffix, _ := strings.CutLast(m.Name, "_")
	familyHas := func(suffix string) bool {
		return slices.ContainsFunc(s.Metrics, func(other rollupinfo.SurveyedMetric) bool { return other.Name == family+suffix })
	}
	switch suffix {
	case "total":
		return true
	case "bucket":
		return m.Values("le") != nil
	case "sum", "count": // the suffix alone proves nothing: jvm_thread_count is a gauge
		return familyHas("_bucket") || (familyHas("_sum") && familyHas("_count"))
	}
	return false
}

// ruleText returns a YAML rule for a `leat rollup` file. It picks an unused rule name and adds the name to taken.
func ruleText(metric string, without []string, taken map[string]bool) string {
	// Go's escape sequences are also valid in YAML and in selectors.
	quote := func(text string) string {
		if plainName.MatchString(text) && !strings.Contains(text, ":") && !slices.Contains([]string{"null", "true", "false"}, strings.ToLower(text)) {
			return text
		}
		return strconv.QuoteToASCII(text)
	}
	name := fmt.Sprintf("cut_%.80s", notInWords.ReplaceAllString(metric, "_"))
	for base, n := name, 2; taken[name]; n++ {
		name = fmt.Sprint(base, "_", n)
	}
	taken[name] = true
	return fmt.Sprintf("  - name: %s\n    match: %s\n    without: [%s]\n    every: 1m\n    outputs: total\n    as: '{metric}'\n",
		name, quote(selectorOf(metric)), strings.Join(without, ", "))
}
