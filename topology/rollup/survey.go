package rollup

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/internal/security/printable"
)

// This file tells the console which metrics have the most series, and who sends them.
//
// Counting series as they appear would cost time even when nobody is looking, would need sketches for thousands of
// metrics, and couldn't forget ended series. So a collector scans its stored labels on request, a few pages at a
// time. The first pass finds the largest metrics, and the second examines only those.

const (
	// surveyStep is the number of pages read per call to collector.Rollup, summed over all tasks. That takes about 60 ms,
	// and a busy worker makes the call five times a second.
	surveyStep = 2048
	// seriesPerMillisecond sets the pause between surveys, so that they use only a few percent of a core.
	seriesPerMillisecond = 40
	// surveyLifetime is how long a survey is still shown after the next one became due, in milliseconds.
	surveyLifetime = 300_000
	// maxSurveyedNames limits the number of metric names that a survey tracks, and maxSurveyedLabels the labels per
	// metric.
	maxSurveyedNames, maxSurveyedLabels = 10_000, 64
)

// surveyor passes survey requests to a collector, and passes the results back. It is safe for concurrent use.
type surveyor struct {
	mu   sync.Mutex
	last *rollupinfo.Survey
	// wanted is the time of the request that has not been answered yet, or 0.
	wanted int64
}

// ask implements rollupinfo.Figures.Survey.
func (s *surveyor) ask(now int64) *rollupinfo.Survey {
	s.mu.Lock()
	defer s.mu.Unlock()
	var due int64
	if s.last != nil {
		due = s.last.Time + 1000 + s.last.Series*int64(s.last.Partitions)/seriesPerMillisecond
	}
	if now >= due {
		s.wanted = cmp.Or(s.wanted, now)
	}
	if now >= due+surveyLifetime {
		return nil
	}
	return s.last
}

// continueSurvey does a step of the survey, if one is wanted.
func (c *collector) continueSurvey() {
	s := &c.census.surveyor
	s.mu.Lock()
	wanted := s.wanted
	s.mu.Unlock()
	if wanted == 0 {
		return
	}
	if c.census.survey == nil {
		c.census.survey = newSurvey(wanted)
	}
	done, err := c.census.survey.step(c)
	if !done && err == nil {
		return
	}
	result := c.census.survey.result(c.head.Partitions)
	c.census.survey = nil
	if err != nil {
		result = &rollupinfo.Survey{Time: wanted, Error: err.Error()}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = result
	s.wanted = 0
}

// survey is a rollupinfo.Survey in progress.
type survey struct {
	rollupinfo.Survey
	// page is the next page to read.
	page int32
	// names counts the series per metric during the first pass. metrics is nil until the second pass.
	names   map[string]*int64
	metrics map[string]*metricTally
	senders map[senderKey]*rollupinfo.Sender
}

type senderKey struct {
	tenant, job string
	others      bool
}

func newSurvey(now int64) *survey {
	return &survey{Survey: rollupinfo.Survey{Tasks: 1, Time: now}, names: map[string]*int64{}, senders: map[senderKey]*rollupinfo.Sender{}}
}

func (v *survey) step(c *collector) (done bool, err error) {
	for range max(16, surveyStep/max(4, c.head.Partitions)) {
		if int(v.page) == len(c.pages) {
			if v.metrics != nil || v.Series == 0 {
				return true, nil
			}
			v.chooseMetrics()
		}
		page, err := c.labelsOf(v.page)
		if err != nil {
			return false, err
		}
		for i, labels := range page {
			s := &c.pages[v.page].series[i]
			switch silence := s.silence(&c.head.moment); {
			case s.time == 0 || s.kind&isStale != 0 || silence > max(lookback, c.head.Limits.Silence):
			case v.metrics == nil:
				v.count(labels, s.heardAt(&c.head.moment)-s.time, v.Time-s.time)
			default:
				v.examine(labels, s)
			}
		}
		v.page++
	}
	return false, nil
}

// count processes one series in the first pass.
func (v *survey) count(labels metric.Labels, delay, age int64) {
	var name, instance string
	var key senderKey
	for label, value := range labels.All() {
		switch label {
		case metric.NameLabel:
			name = printable.Shorten(value, rollupinfo.MaxMetricName)
		case metric.TenantLabel:
			key.tenant = printable.Shorten(value, rollupinfo.MaxSurveyedText)
		case "job":
			key.job = printable.Shorten(value, rollupinfo.MaxSurveyedText)
		case "instance":
			instance = value
		}
	}
	v.Series++
	if v.names[name] != nil {
		*v.names[name]++
	} else if len(v.names) < maxSurveyedNames {
		v.names[strings.Clone(name)] = new(int64(1))
	} else { // Misra and Gries, 1982: keeps every metric with more than 1/maxSurveyedNames of all series
		v.More = true
		maps.DeleteFunc(v.names, func(_ string, series *int64) bool { *series--; return *series == 0 })
	}
	if v.senders[key] == nil && len(v.senders) >= rollupinfo.SurveyedSenders {
		key = senderKey{others: true}
	}
	sender := v.senders[key]
	if sender == nil {
		sender = &rollupinfo.Sender{Tenant: key.tenant, Job: key.job, Others: key.others}
		v.senders[key] = sender
	}
	sender.Note(&rollupinfo.Sender{Series: 1, Delay: delay, Slowest: printable.Shorten(instance, rollupinfo.MaxSurveyedText), Age: max(0, age)})
	if instance != "" {
		sender.Instances.Add(uint32(xxhash.Sum64String(instance)))
	}
}

// chooseMetrics begins the second pass.
func (v *survey) chooseMetrics() {
	names := slices.SortedFunc(maps.Keys(v.names), func(a, b string) int { return cmp.Or(cmp.Compare(*v.names[b], *v.names[a]), cmp.Compare(a, b)) })
	v.page = 0
	v.names = nil
	v.metrics = map[string]*metricTally{}
	v.More = v.More || len(names) > rollupinfo.SurveyedMetrics
	for _, name := range names[:min(len(names), rollupinfo.SurveyedMetrics)] {
		v.metrics[name] = &metricTally{SurveyedMetric: rollupinfo.SurveyedMetric{Name: name, Tasks: 1}, index: map[string]int{}}
	}
}

// metricTally is a rollupinfo.SurveyedMetric in progress. index has the positions in Labels.
type metricTally struct {
	rollupinfo.SurveyedMetric
	index map[string]int
}

// examine processes one series in the second pass.
func (v *survey) examine(labels metric.Labels, s *series) {
	m := v.metrics[printable.Shorten(labels.Name(), rollupinfo.MaxMetricName)]
	if m == nil {
		return
	}
	var pooled uint64 // the hash of the labels that don't identify an instance
	for name, value := range labels.All() {
		valueHash := xxhash.Sum64String(value)
		if !rollupinfo.IdentifiesInstance(name) {
			pooled += mix(valueHash + 3*xxhash.Sum64String(name))
		}
		i, known := m.index[name]
		if !known {
			if name == metric.NameLabel || len(name) > rollupinfo.MaxSurveyedText || len(m.Labels) == maxSurveyedLabels {
				continue
			}
			i = len(m.Labels)
			m.Labels = append(m.Labels, rollupinfo.SurveyedLabel{Name: strings.Clone(name)})
			m.index[m.Labels[i].Name] = i
		}
		m.Labels[i].Values.Add(uint32(valueHash))
	}
	m.Pooled.Add(uint32(mix(pooled)))
	m.Series++
	m.Selected += flag(s.groups != nil)
	m.Grows = m.Grows || s.kind&isHistogram != 0 || s.sendsDeltas()
	for g := range s.groups.all {
		m.AddRule(g.rule.Name)
	}
}

// mix lets each bit of a number affect all bits of the result.
func mix(n uint64) uint64 {
	const odd = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	n = (n ^ n>>32) * odd
	n = (n ^ n>>29) * odd
	return n ^ n>>32
}

func (v *survey) result(partitions int) *rollupinfo.Survey {
	for _, m := range v.metrics {
		if m.Series > 0 { // skip a metric whose series all ended between the two passes
			v.Metrics = append(v.Metrics, m.SurveyedMetric)
		}
	}
	// The order determines which senders are listed by name when surveys are merged.
	for _, s := range slices.SortedFunc(maps.Values(v.senders), func(a, b *rollupinfo.Sender) int { return cmp.Compare(b.Series, a.Series) }) {
		v.Senders = append(v.Senders, *s)
	}
	sorted := &rollupinfo.Survey{Partitions: partitions}
	sorted.Add(&v.Survey)
	return sorted
}
