package rollupinfo

import (
	"cmp"
	"math"
	"slices"
)

// Survey describes a metrics rollup's live series, whether or not a rule selects them. Use Add to combine the surveys
// of several tasks.
type Survey struct {
	// Tasks is the number of tasks covered. The survey is complete when Tasks equals Partitions.
	Tasks      int `json:"tasks"`
	Partitions int `json:"partitions"`
	// Time is when the oldest of the combined task surveys was requested, in milliseconds since the Unix epoch.
	Time   int64 `json:"time_ms"`
	Series int64 `json:"series"`
	// Metrics lists the metrics with the most series, largest first. More is set if the list was truncated.
	Metrics []SurveyedMetric `json:"metrics"`
	More    bool             `json:"more,omitempty"`
	Senders []Sender         `json:"senders"`
	// Error says why a task could not read its series.
	Error string `json:"error,omitempty"`
}

// These limits keep a survey small enough for one response, whatever the senders do. Senders beyond the limit are
// combined into one extra entry.
const (
	SurveyedMetrics, SurveyedSenders = 24, 100
	// MaxMetricName and MaxSurveyedText are in bytes. The latter is for the names and values of labels.
	MaxMetricName, MaxSurveyedText = 200, 100
	maxNamedRules                  = 5
)

// SurveyedMetric describes the series of one metric.
type SurveyedMetric struct {
	// Name ends with an ellipsis if it was longer than MaxMetricName.
	Name string `json:"name"`
	// Tasks is the number of tasks that these figures cover. It excludes tasks whose truncated list omitted this metric.
	Tasks  int   `json:"tasks"`
	Series int64 `json:"series"`
	// Selected is the number of its series that a rule selects. Rules has some of these rules.
	Selected int64    `json:"selected"`
	Rules    []string `json:"rules,omitempty"`
	// Grows is set if the metric is known to accumulate like a counter, because it has native histograms or delta samples.
	Grows bool `json:"grows,omitempty"`
	// Pooled counts the series that would remain without the labels that identify an instance.
	Pooled Sketch `json:"pooled"`
	// Labels lists the labels with the most values, in descending order.
	Labels []SurveyedLabel `json:"labels"`
}

// SurveyedLabel describes one label of a metric.
type SurveyedLabel struct {
	Name   string `json:"name"`
	Values Sketch `json:"values"`
}

// IdentifiesInstance reports whether a label usually says which process a series comes from, or where that process runs. Removing pod
// saves nothing while instance stays, so these labels are removed together.
//
// cAdvisor's id is deliberately missing. It names nested cgroups, so a sum over its values would count the same usage several times.
func IdentifiesInstance(label string) bool {
	switch label {
	case "instance", "pod", "pod_name", "pod_ip", "uid", "container_id", "node", "hostname", "kubernetes_pod_name", "kubernetes_node",
		"service_instance_id", "host_name", "process_pid", "k8s_pod_name", "k8s_pod_uid", "k8s_pod_ip", "k8s_node_name":
		return true
	}
	return false
}

// Sender describes the series with one tenant and one value of the label job.
type Sender struct {
	Tenant string `json:"tenant,omitempty"`
	Job    string `json:"job"`
	// Others is set for the sum of the senders beyond SurveyedSenders.
	Others    bool   `json:"others,omitempty"`
	Instances Sketch `json:"instances"`
	Series    int64  `json:"series"`
	// Delay is the longest time that a series' latest sample took to arrive. It is negative if the sender's clock is
	// ahead. Slowest is that series' instance. Age is the age of the newest sample. Delay and Age are in milliseconds.
	Delay   int64  `json:"delay_ms"`
	Slowest string `json:"slowest"`
	Age     int64  `json:"age_ms"`
}

// Note merges other's statistics into s, except for Instances.
func (s *Sender) Note(other *Sender) {
	if s.Series == 0 || other.Delay > s.Delay {
		s.Delay = other.Delay
		s.Slowest = other.Slowest
	}
	if s.Series == 0 || other.Age < s.Age {
		s.Age = other.Age
	}
	s.Series += other.Series
}

// Add adds the survey of other tasks, which it does not change.
func (s *Survey) Add(other *Survey) {
	if s.Tasks == 0 || (other.Tasks > 0 && other.Time < s.Time) {
		s.Time = other.Time
	}
	// If a survey wasn't truncated, a missing metric has no series there, so the survey's tasks still count as covered.
	lacking := func(of *Survey) *SurveyedMetric {
		if of.More {
			return &SurveyedMetric{}
		}
		return &SurveyedMetric{Tasks: of.Tasks}
	}
	find := func(in *Survey, name string) int {
		return slices.IndexFunc(in.Metrics, func(m SurveyedMetric) bool { return m.Name == name })
	}
	var metrics []SurveyedMetric
	for _, m := range s.Metrics {
		theirs := lacking(other)
		if i := find(other, m.Name); i >= 0 {
			theirs = &other.Metrics[i]
		}
		metrics = append(metrics, m.with(theirs))
	}
	for _, m := range other.Metrics {
		if find(s, m.Name) < 0 {
			metrics = append(metrics, m.with(lacking(s)))
		}
	}
	slices.SortFunc(metrics, func(a, b SurveyedMetric) int {
		return cmp.Or(cmp.Compare(b.Series, a.Series), cmp.Compare(a.Name, b.Name))
	})
	s.Metrics = metrics[:min(len(metrics), SurveyedMetrics)]
	s.More = s.More || other.More || len(metrics) > SurveyedMetrics
	s.Tasks += other.Tasks
	s.Partitions = max(s.Partitions, other.Partitions)
	s.Series += other.Series
	s.Error = cmp.Or(s.Error, other.Error)
	for _, sender := range other.Senders {
		same := func(own Sender) bool {
			return own.Tenant == sender.Tenant && own.Job == sender.Job && own.Others == sender.Others
		}
		if len(s.Senders) >= SurveyedSenders && !slices.ContainsFunc(s.Senders, same) {
			sender.Tenant = ""
			sender.Job = ""
			sender.Others = true
		}
		i := slices.IndexFunc(s.Senders, same)
		if i < 0 {
			i = len(s.Senders)
			s.Senders = append(s.Senders, Sender{Tenant: sender.Tenant, Job: sender.Job, Others: sender.Others})
		}
		s.Senders[i].Note(&sender)
		s.Senders[i].Instances = s.Senders[i].Instances.With(sender.Instances)
	}
}

// IsPlausible reports whether a survey of another process is within the limits, so that adding it takes little time.
func (s *Survey) IsPlausible() bool {
	return len(s.Metrics) <= SurveyedMetrics && len(s.Senders) <= SurveyedSenders+1 &&
		!slices.ContainsFunc(s.Metrics, func(m SurveyedMetric) bool { return len(m.Labels) > KeptLabels || m.Tasks < 1 || m.Series < 1 })
}

// AddRule notes a rule that selects a series of the metric.
func (m *SurveyedMetric) AddRule(name string) {
	if len(m.Rules) < maxNamedRules && !slices.Contains(m.Rules, name) {
		m.Rules = append(m.Rules, name)
	}
}

// Values returns a label's values, or nil if no series has the label.
func (m *SurveyedMetric) Values(label string) Sketch {
	if i := slices.IndexFunc(m.Labels, func(l SurveyedLabel) bool { return l.Name == label }); i >= 0 {
		return m.Labels[i].Values
	}
	return nil
}

func (m *SurveyedMetric) with(other *SurveyedMetric) SurveyedMetric {
	sum := SurveyedMetric{Name: m.Name, Tasks: m.Tasks + other.Tasks, Series: m.Series + other.Series, Selected: m.Selected + other.Selected,
		Grows: m.Grows || other.Grows, Pooled: m.Pooled.With(other.Pooled)}
	for _, rule := range slices.Concat(m.Rules, other.Rules) {
		sum.AddRule(rule)
	}
	slices.Sort(sum.Rules)
	for _, l := range slices.Concat(m.Labels, other.Labels) {
		if sum.Values(l.Name) == nil {
			sum.Labels = append(sum.Labels, SurveyedLabel{l.Name, m.Values(l.Name).With(other.Values(l.Name))})
		}
	}
	slices.SortFunc(sum.Labels, func(a, b SurveyedLabel) int {
		return cmp.Or(cmp.Compare(b.Values.Count(), a.Values.Count()), cmp.Compare(a.Name, b.Name))
	})
	sum.Labels = sum.Labels[:min(len(sum.Labels), KeptLabels)]
	return sum
}

// Estimate returns how many series a metric has across all partitions, and how many would remain after summing over
// its instances.
//
// Series are hashed to partitions, so the surveyed tasks are a random sample. A quarter of the tasks see a quarter of
// the series. But if each group has a hundred series, those tasks see nearly every group. The estimate assumes that
// all groups are the same size.
func (s *Survey) Estimate(m *SurveyedMetric) (series, remaining int64) {
	seen := min(m.Pooled.Count(), m.Series)
	share := float64(m.Tasks) / float64(max(s.Partitions, s.Tasks))
	if share >= 1 {
		return m.Series, seen
	}
	all := float64(m.Series) / share
	low, high := float64(seen), all
	for range 40 {
		if groups := (low + high) / 2; groups*(1-math.Pow(1-share, all/groups)) < float64(seen) {
			low = groups
		} else {
			high = groups
		}
	}
	return int64(math.Round(all)), int64(math.Round(high))
}

// Results holds a metrics rollup's recent results. Use Add to combine the results of several tasks.
type Results struct {
	// Names lists up to ShownNames result names, sorted.
	Names []string `json:"names"`
	// Series lists up to ShownResults matching series, sorted by their labels. More is set if the list was truncated.
	Series []ResultSeries `json:"series"`
	More   bool           `json:"more"`
}

// ResultSeries is one output series. For a histogram, each point's value is the number of observations.
type ResultSeries struct {
	Labels    string        `json:"labels"`
	Histogram bool          `json:"histogram,omitempty"`
	Points    []ResultPoint `json:"points"`
}

// ResultPoint is a finite value at a time, in milliseconds since the Unix epoch.
type ResultPoint struct {
	Time  int64   `json:"time"`
	Value float64 `json:"value"`
}

// Size limits for [Results].
const (
	ShownNames   = 100
	ShownResults = 12
	ShownPoints  = 120
)

// Add adds the results of other tasks.
func (r *Results) Add(other *Results) {
	r.Names = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Names, other.Names))))
	r.Series = slices.SortedFunc(slices.Values(slices.Concat(r.Series, other.Series)), func(a, b ResultSeries) int { return cmp.Compare(a.Labels, b.Labels) })
	r.More = r.More || other.More || len(r.Series) > ShownResults
	r.Names = r.Names[:min(len(r.Names), ShownNames)]
	r.Series = r.Series[:min(len(r.Series), ShownResults)]
}
