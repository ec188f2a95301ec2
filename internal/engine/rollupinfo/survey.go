package rollupinfo

import (
	"cmp"
	"math"
	"slices"
)

// Survey describes the live series of a metrics rollup, whether or not a rule selects them. Those of several tasks add up.
type Survey struct {
	// Tasks is the number of tasks that it covers. It is complete when that equals Partitions.
	Tasks      int `json:"tasks"`
	Partitions int `json:"partitions"`
	// Time is when the oldest part was asked for, in milliseconds since the Unix epoch.
	Time   int64 `json:"time_ms"`
	Series int64 `json:"series"`
	// Metrics are those with the most series, the largest first. More is set if there are others.
	Metrics []SurveyedMetric `json:"metrics"`
	More    bool             `json:"more,omitempty"`
	Senders []Sender         `json:"senders"`
	// Error says why a task could not read its series.
	Error string `json:"error,omitempty"`
}

// These limits keep a survey within the size of a response, whatever senders do. One more sender stands for all others.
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
	// Tasks is the number of tasks that the figures cover. It lacks those that had too many larger metrics.
	Tasks  int   `json:"tasks"`
	Series int64 `json:"series"`
	// Selected is the number of its series that a rule selects. Rules has some of these rules.
	Selected int64    `json:"selected"`
	Rules    []string `json:"rules,omitempty"`
	// Grows is set if it has native histograms or deltas.
	Grows bool `json:"grows,omitempty"`
	// Pooled counts the series that would remain without the labels that identify an instance.
	Pooled Sketch `json:"pooled"`
	// Labels are those with the most values, the one with the most first.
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
	// Delay is the longest time from the last sample of a series until its arrival, and Slowest the instance of that series. It is negative
	// if the clock of the sender is ahead. Age is that of the newest sample. Both are in milliseconds.
	Delay   int64  `json:"delay_ms"`
	Slowest string `json:"slowest"`
	Age     int64  `json:"age_ms"`
}

// Note adds the series of another sender, apart from their instances.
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
	// A survey that has all its metrics also covers those that it lacks.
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

// Estimate returns how many series a metric has in all partitions, and how many would remain if its instances were added up.
//
// A hash spreads the series over the partitions, so the tasks that the metric covers are a random sample. If they are a quarter, they have
// a quarter of the series, but nearly all groups of a hundred series. The estimate assumes that the groups are of equal size.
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

// Results are recent results of a metrics rollup. Those of several tasks add up.
type Results struct {
	// Names are the first of the names of the results, in order.
	Names []string `json:"names"`
	// Series are the first of those that were asked for, in the order of their labels. More is set if there are others.
	Series []ResultSeries `json:"series"`
	More   bool           `json:"more"`
}

// ResultSeries is a series of results. The values of a Histogram are its numbers of observations.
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

// These limit Results.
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
