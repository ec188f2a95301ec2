package monitor

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/health/appmetrics"
	"github.com/leatlog/leat/internal/health/status"
)

func newMetrics(r prometheus.Registerer, app string, health func() Health, flow *flow) (*appmetrics.Metrics, error) {
	return appmetrics.New(r, app, problemMetric(health), rollupMetrics{flow})
}

// problemMetric is the metric leat_stream_problem. It calls the function at each scrape, so it always agrees with the health.
type problemMetric func() Health

var problemDesc = prometheus.NewDesc("problem", "1 for each problem that this process currently reports.", []string{"kind", "subject", "severity"}, nil)

// Describe implements prometheus.Collector.
func (problemMetric) Describe(to chan<- *prometheus.Desc) { to <- problemDesc }

// Collect implements prometheus.Collector.
func (health problemMetric) Collect(to chan<- prometheus.Metric) {
	for _, p := range health().Problems {
		to <- prometheus.MustNewConstMetric(problemDesc, prometheus.GaugeValue, 1, p.Kind, p.Subject, p.Severity)
	}
}

// AddFigures adds operator, source, store and task statistics to s. It also makes the operators sample records more
// often for the next minute.
func (m *Monitor) AddFigures(s *status.Status) error {
	now := time.Now()
	m.flow.addTo(now, &s.Graph)
	m.addWatermarks(now, &s.Graph)
	return m.Metrics.AddTo(s)
}
