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

	"github.com/leatlog/leat/internal/engine/rollupinfo"
	"github.com/leatlog/leat/internal/engine/status"
)

// surveyData has the parts of the page of rollups that show the contents of samples.
type surveyData struct {
	// Counting is set while some tasks have not counted their series. Counted is the time of the oldest count, or 0.
	Counting bool        `json:"counting"`
	Counted  int64       `json:"counted_ms"`
	Live     int64       `json:"live_series"`
	Metrics  []metricRow `json:"metrics"`
	Senders  []senderRow `json:"senders"`
}

type metricRow struct {
	Name   string `json:"name"`
	Series int64  `json:"series"`
	// Estimated is set if Series was counted in only some partitions.
	Estimated bool `json:"estimated"`
	// Rules select the share Selected of the series.
	Rules    []string   `json:"rules"`
	Selected float64    `json:"selected"`
	Labels   []labelRow `json:"labels"`
	// Rule is YAML that removes the labels Without, and leaves Remaining series. If there is none, NoRule says why.
	Rule      string   `json:"rule,omitempty"`
	Without   []string `json:"without,omitempty"`
	Remaining int64    `json:"remaining,omitempty"`
	NoRule    string   `json:"no_rule,omitempty"`
	Counter   bool     `json:"counter"`
	// Exact is set if Remaining is no estimate. Share is Series as a part of the greatest one.
	Exact bool    `json:"-"`
	Share float64 `json:"-"`
}

// Saved returns the percentage of the series that the rule saves. It is never 100.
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

// shownMetrics is less than rollupinfo.SurveyedMetrics, because tasks differ most about their last ones.
const shownMetrics = 20

// askAll gets a path of all processes that answer, and returns what it has got even after an error.
func askAll[T any](ctx context.Context, r *request, a *app, path string, query url.Values) ([]T, error) {
	ctx, cancel := context.WithTimeout(ctx, r.console.partTimeout)
	defer cancel()
	processes := a.answering()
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

// survey returns the survey of an operator. The first request starts it, so a page that is not an update waits a little.
func (r *request) survey(ctx context.Context, a *app, operator string) (sum *rollupinfo.Survey, complete bool, err error) {
	for attempt := 0; ; attempt++ {
		parts, err := askAll[rollupinfo.Survey](ctx, r, a, status.SurveyPath, url.Values{"operator": {operator}})
		sum = &rollupinfo.Survey{}
		for _, part := range parts {
			if part.IsPlausible() {
				sum.Add(&part)
			} else {
				err = errors.New("the answer of a process is too large or has invalid numbers")
			}
		}
		if sum.Error != "" {
			err = errors.New(sum.Error)
		}
		complete = sum.Tasks >= max(1, sum.Partitions)
		if complete || err != nil || r.show != nil || attempt == 3 || !sleep(ctx, 250*time.Millisecond) {
			return sum, complete, err
		}
	}
}

// add adds the survey of an operator. taken has the names of the rules that exist.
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
	// Small differences must not reorder the rows with each update.
	slices.SortFunc(d.Senders, func(a, b senderRow) int {
		return cmp.Or(cmp.Compare(b.Delay/10_000, a.Delay/10_000), cmp.Compare(b.Series, a.Series), cmp.Compare(a.Job, b.Job), cmp.Compare(a.Tenant, b.Tenant))
	})
}

var (
	counterName = regexp.MustCompile(`_(total|bucket|sum|count)$`)
	plainName   = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_:]*$`)
	notInWords  = regexp.MustCompile(`\W`)
)

func newMetricRow(s *rollupinfo.Survey, m *rollupinfo.SurveyedMetric, taken map[string]bool) metricRow {
	row := metricRow{Name: m.Name, Estimated: m.Tasks < max(s.Tasks, s.Partitions), Rules: append([]string{}, m.Rules...),
		Selected: float64(m.Selected) / float64(m.Series), Labels: []labelRow{}, Counter: m.Grows || counterName.MatchString(m.Name)}
	without, sets := bestCut(m)
	row.Series, row.Remaining = s.Estimate(m, sets)
	switch {
	case len(m.Name) > rollupinfo.MaxMetricName || strings.HasSuffix(m.Name, "…"):
		row.NoRule = "Its name is too long to be shown."
	case m.Label("quantile").Values != nil:
		row.NoRule = "The quantiles of a summary cannot be added up. Use a histogram, or a rule with the output max."
	case without == nil:
		row.NoRule = "Removing one label would save less than a third of its series."
	default:
		row.Without = without
		row.Rule = ruleText(m.Name, without, row.Counter, taken)
		row.Exact = sets.IsExact() && !row.Estimated
	}
	if row.Rule == "" {
		row.Remaining = 0
	}
	for _, l := range m.Labels {
		row.Labels = append(row.Labels, labelRow{Name: l.Name, Values: min(l.Values.Count(), m.Series), Kept: !slices.Contains(row.Without, l.Name)})
	}
	return row
}

// bestCut returns the labels whose removal leaves the fewest series, and the sets of labels that remain. It removes one label, or those that
// name a process. Only if neither saves enough, it removes both.
func bestCut(m *rollupinfo.SurveyedMetric) (without []string, sets rollupinfo.Sketch) {
	var process, others []string
	for _, l := range m.Labels {
		switch {
		case rollupinfo.NamesProcess(l.Name):
			process = append(process, l.Name)
		// Queries need these, and the file of rules refuses the other names.
		case l.Name != "le" && l.Name != "job" && !strings.HasPrefix(l.Name, "__") && !strings.ContainsAny(l.Name, ", ()"):
			others = append(others, l.Name)
		}
	}
	least := 2*m.Series/3 + 1 // a smaller saving could be an error of the estimate
	try := func(labels []string, remaining rollupinfo.Sketch) {
		if len(labels) > 0 && remaining.Count() < least {
			without = labels
			sets = remaining
			least = remaining.Count()
		}
	}
	try(process, m.All.Pooled)
	for _, name := range others {
		try([]string{name}, m.Label(name).Without.Whole)
	}
	if without == nil {
		for _, name := range others {
			try(append([]string{name}, process...), m.Label(name).Without.Pooled)
		}
	}
	return without, sets
}

// ruleText returns an item for the list of rules in the file of `leat rollup`, with a name that is not taken yet.
func ruleText(metric string, without []string, counter bool, taken map[string]bool) string {
	// The escape sequences of Go are also those of YAML and of selectors.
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
	if !plainName.MatchString(metric) {
		metric = "{" + strconv.Quote(metric) + "}"
	}
	output := "last"
	labels := []string{}
	if counter {
		output = "total"
	}
	for _, label := range without {
		labels = append(labels, quote(label))
	}
	return fmt.Sprintf("  - name: %s\n    match: %s\n    without: [%s]\n    every: 30s\n    outputs: %s\n    as: '{metric}'\n",
		name, quote(metric), strings.Join(labels, ", "), output)
}
