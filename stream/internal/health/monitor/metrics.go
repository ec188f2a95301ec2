package monitor

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/report"
)

const metricPrefix = "leat_stream_"

// Metrics contains the Prometheus metrics of an app. It is safe for concurrent use.
type Metrics struct {
	Registry    *prometheus.Registry // contains all metrics
	Records     *prometheus.CounterVec
	Emitted     *prometheus.CounterVec
	Dropped     *prometheus.CounterVec
	Decided     *prometheus.CounterVec
	OutOfOrder  *prometheus.CounterVec
	Disordered  *prometheus.CounterVec
	Lost        *prometheus.CounterVec
	Lag         *prometheus.GaugeVec
	StreamTime  *prometheus.GaugeVec
	Watermark   *prometheus.GaugeVec
	Calls       *prometheus.GaugeVec
	Parked      *prometheus.GaugeVec
	Denied      prometheus.Counter
	RestoreLeft *prometheus.GaugeVec
	Behind      *prometheus.GaugeVec
	AfterCrash  *prometheus.GaugeVec
	Busy        *prometheus.CounterVec
	Failures    *prometheus.CounterVec
	Hits        *prometheus.CounterVec
	Misses      *prometheus.CounterVec
	Writes      *prometheus.CounterVec
	CacheBytes  *prometheus.GaugeVec
	StoreBytes  *prometheus.GaugeVec
	Commits     prometheus.Histogram
	Tasks       prometheus.Gauge
	Standbys    prometheus.Gauge
	StandbyLag  *prometheus.GaugeVec
	Resets      *prometheus.CounterVec
	OutOfSpace  prometheus.Gauge
	DiskWait    prometheus.Counter
	Spilled     prometheus.Gauge
	Watched     prometheus.Gauge
	WatchResets *prometheus.CounterVec
	Removed     *prometheus.CounterVec
	SinkRecords *prometheus.CounterVec
	SinkErrors  *prometheus.CounterVec
	SinkLag     *prometheus.GaugeVec

	SourceRecords *prometheus.CounterVec
	SourceErrors  *prometheus.CounterVec
	SourceFigures *prometheus.GaugeVec
}

// newMetrics creates an app's metrics, and registers them with r unless r is nil. The metrics of problems and rollups
// are read from health and flow at each scrape. All metrics get the prefix leat_stream_ and the label app.
func newMetrics(r prometheus.Registerer, app string, health func() report.Health, flow *flow) (*Metrics, error) {
	registry := prometheus.NewRegistry()
	own := prometheus.WrapRegistererWith(prometheus.Labels{"app": app}, prometheus.WrapRegistererWithPrefix(metricPrefix, registry))
	own.MustRegister(problemMetric(health), rollupMetrics{flow})
	f := promauto.With(own)
	f.NewGauge(prometheus.GaugeOpts{Name: "start_time_seconds", Help: "Time at which the process created the app, in seconds since the epoch."}).SetToCurrentTime()
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return f.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return f.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	}
	m := &Metrics{
		Registry: registry,
		Records:  counter("records_total", "Number of processed records.", "task"),
		Emitted:  counter("emitted_records_total", "Number of records written to topics.", "task"),
		Dropped:  counter("dropped_records_total", "Number of records that operators dropped.", "operator", "reason"),
		Decided: counter("entity_messages_total", "Number of commands and other messages that an event-sourced entity "+
			"has handled, by result.", "entity", "kind", "type", "result", "error"),
		OutOfOrder: counter("out_of_order_records_total", "Number of records that reached an ordered operator's task too late to be processed in order.", "topic"),
		Disordered: counter("disordered_records_total", "Number of records that were further out of order than their source has declared.", "operator"),
		Lost:       counter("lost_records_total", "Number of offsets that were not processed, because the cluster lost the records or they cannot be read.", "topic", "partition"),
		Lag: gauge("lag_records", "Number of offsets between the last commit and the end of a source partition, "+
			"including those blocked by open transactions.", "topic", "partition"),
		StreamTime:  gauge("stream_time_seconds", "Event time of a task in seconds since the epoch.", "task"),
		Watermark:   gauge("watermark_seconds", "Watermark of a topic in a task, in seconds since the epoch.", "task", "topic"),
		Calls:       gauge("pending_calls", "Number of calls by asynchronous operators and entities that are in flight or waiting for a retry.", "task"),
		Parked:      gauge("parked_messages", "Number of entity messages that are parked because their key has failed.", "task", "entity"),
		Denied:      counter("query_denied_total", "Number of query port requests without a valid token, plus failed TLS handshakes.").WithLabelValues(),
		RestoreLeft: gauge("restore_left_records", "Number of changelog offsets that a store still has to restore.", "task", "store"),
		Behind: gauge("behind_seconds", "Age of the oldest input that a task may not have committed yet. "+
			"It measures the task's latency and the staleness of queries.", "task"),
		AfterCrash:  gauge("start_after_crash_time_seconds", "Time at which the process started, if the previous process did not stop cleanly."),
		Busy:        counter("busy_seconds_total", "Time that a worker spent on a task, excluding commits.", "task"),
		Failures:    counter("task_failures_total", "Number of failures after which a task continued at its last commit.", "task"),
		Hits:        counter("cache_hits_total", "Number of rows that an operator found in its cache.", "task", "store"),
		Misses:      counter("cache_misses_total", "Number of rows that an operator read from its store.", "task", "store"),
		Writes:      counter("store_writes_total", "Number of rows written to a store and its changelog.", "task", "store"),
		CacheBytes:  gauge("cache_bytes", "Size of the cache of a store.", "task", "store"),
		StoreBytes:  gauge("store_bytes", "Estimated size of a store.", "task", "store"),
		SinkRecords: counter("sink_records_total", "Number of records that the target of a sink has confirmed.", "sink"),
		SinkErrors:  counter("sink_failures_total", "Number of failures after which a sink tried again.", "sink"),
		SinkLag:     gauge("sink_lag_records", "Number of offsets that a sink has yet to write to its target.", "sink", "partition"),

		WatchResets: counter("watch_resets_total", "Number of times that a watch of a table had to read its rows again.", "store"),

		SourceRecords: counter("source_records_total", "Number of records that a source has committed to its topic.", "source"),
		SourceErrors:  counter("source_failures_total", "Number of failures of a source.", "source"),
		SourceFigures: gauge("source_figure", "A number that a source reports. The figure's name ends with its unit.", "source", "figure"),

		Commits: f.NewHistogram(prometheus.HistogramOpts{
			Name: "commit_seconds", Help: "Duration of worker commits.", Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14),
		}),
		Tasks:      gauge("tasks", "Number of tasks of this process.").WithLabelValues(),
		Standbys:   gauge("standbys", "Number of tasks for which this process keeps a standby copy.").WithLabelValues(),
		StandbyLag: gauge("standby_lag_records", "Number of changelog offsets that a standby store has yet to apply.", "task", "store"),
		Resets:     counter("resets_total", "Number of source partitions and stores that started over because their topic was deleted and recreated.", "topic"),
		OutOfSpace: gauge("out_of_space", "1 while tasks are waiting for free disk space.").WithLabelValues(),
		DiskWait:   counter("disk_wait_seconds_total", "Time for which lookups in stores have waited for the disk, summed over all workers.").WithLabelValues(),
		Spilled:    gauge("spilled_bytes", "Size of the records that are held back for ordering and were written to disk because they do not fit in memory.").WithLabelValues(),
		Watched:    gauge("watched_processes", "Number of other processes whose liveness port this process has reached.").WithLabelValues(),
		Removed:    counter("removed_processes_total", "Number of processes that this process removed from the group before their session timeout.", "reason"),
	}
	if r == nil {
		return m, nil
	}
	if err := r.Register(registry); err != nil {
		return nil, fmt.Errorf("stream: metrics of app %q: %w: give each App of a process its own AppID or registerer", app, err)
	}
	return m, nil
}

// forget removes the metrics of a task that has left.
func (m *Metrics) forget(id plan.TaskID) {
	for _, gauge := range []*prometheus.GaugeVec{m.StreamTime, m.Watermark, m.Calls, m.Parked, m.Behind, m.CacheBytes, m.StoreBytes, m.RestoreLeft} {
		gauge.DeletePartialMatch(prometheus.Labels{"task": id.String()})
	}
}

// addTo copies metric values into s, so that the status and the metrics always agree.
func (m *Metrics) addTo(s *status.Status) error {
	families, err := m.Registry.Gather()
	calls := map[string]int64{}
	for _, family := range families {
		name := strings.TrimPrefix(family.GetName(), metricPrefix)
		for _, metric := range family.GetMetric() {
			labels := map[string]string{}
			for _, l := range metric.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			value := metric.GetCounter().GetValue() + metric.GetGauge().GetValue()
			// These lookups may return nil: a dead letter can name a removed operator, and redrive topics aren't listed as
			// sources.
			operator := s.Operator(labels["operator"])
			source := s.Source(labels["topic"])
			store := s.Store(labels["store"])
			switch {
			case name == "pending_calls":
				calls[labels["task"]] = int64(value)
			case name == "dropped_records_total" && operator != nil:
				operator.Drop(labels["reason"], uint64(value))
			case name == "lag_records" && source != nil:
				source.Lag += int64(value)
			case store == nil:
			case name == "store_bytes":
				store.Bytes += int64(value)
			case name == "cache_bytes":
				store.CacheBytes += int64(value)
			case name == "cache_hits_total":
				store.CacheHits += int64(value)
			case name == "cache_misses_total":
				store.CacheMisses += int64(value)
			}
		}
	}
	for i := range s.Tasks {
		s.Tasks[i].PendingCalls = calls[s.Tasks[i].ID]
	}
	return err
}

// problemMetric is the metric leat_stream_problem. It calls the function at each scrape, so it always agrees with the health.
type problemMetric func() report.Health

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
	return m.Metrics.addTo(s)
}
