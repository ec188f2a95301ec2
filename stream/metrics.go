package stream

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/leatlog/leat/internal/app/plan"
)

const metricPrefix = "leat_stream_"

// metrics contains the Prometheus metrics of an App.
type metrics struct {
	registry    *prometheus.Registry // contains all metrics
	records     *prometheus.CounterVec
	emitted     *prometheus.CounterVec
	dropped     *prometheus.CounterVec
	lost        *prometheus.CounterVec
	lag         *prometheus.GaugeVec
	streamTime  *prometheus.GaugeVec
	watermark   *prometheus.GaugeVec
	calls       *prometheus.GaugeVec
	denied      prometheus.Counter
	restoreLeft *prometheus.GaugeVec
	behind      *prometheus.GaugeVec
	busy        *prometheus.CounterVec
	failures    *prometheus.CounterVec
	hits        *prometheus.CounterVec
	misses      *prometheus.CounterVec
	writes      *prometheus.CounterVec
	cacheBytes  *prometheus.GaugeVec
	storeBytes  *prometheus.GaugeVec
	commits     prometheus.Histogram
	tasks       prometheus.Gauge
	standbys    prometheus.Gauge
	standbyLag  *prometheus.GaugeVec
	resets      *prometheus.CounterVec
	outOfSpace  prometheus.Gauge
	watched     prometheus.Gauge
	removed     *prometheus.CounterVec
	sinkRecords *prometheus.CounterVec
	sinkErrors  *prometheus.CounterVec
	sinkLag     *prometheus.GaugeVec
}

// counted contains the values of a task at the last update of the metrics.
type counted struct {
	records, emitted uint64
	caches           map[string]plan.CacheFigures
	sizes            time.Time // last update of the sizes of the stores
}

// sizesInterval is the time between two updates of the sizes of stores, which are expensive.
const sizesInterval = 5 * time.Second

func newMetrics(r prometheus.Registerer, app string) (*metrics, error) {
	registry := prometheus.NewRegistry()
	f := promauto.With(prometheus.WrapRegistererWith(prometheus.Labels{"app": app}, prometheus.WrapRegistererWithPrefix(metricPrefix, registry)))
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return f.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return f.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	}
	m := &metrics{
		registry:    registry,
		records:     counter("records_total", "Number of processed records.", "task"),
		emitted:     counter("emitted_records_total", "Number of records written to topics.", "task"),
		dropped:     counter("dropped_records_total", "Number of records that operators dropped.", "operator", "reason"),
		lost:        counter("lost_records_total", "Number of offsets that were not processed, because the cluster lost the records or they cannot be read.", "topic", "partition"),
		lag:         gauge("lag_records", "Number of offsets between the last commit and the end of a source partition.", "topic", "partition"),
		streamTime:  gauge("stream_time_seconds", "Event time of a task in seconds since the epoch.", "task"),
		watermark:   gauge("watermark_seconds", "Highest event time that a task has read from a topic, in seconds since the epoch.", "task", "topic"),
		calls:       gauge("pending_calls", "Number of calls of asynchronous operators that run or wait for their next attempt.", "task"),
		denied:      counter("query_denied_total", "Number of requests without the token and of failed TLS handshakes at the query port.").WithLabelValues(),
		restoreLeft: gauge("restore_left_records", "Number of changelog offsets that a store still has to restore.", "task", "store"),
		behind:      gauge("behind_seconds", "Age of the oldest input that a task may not have committed, which is the latency of the task and the staleness of queries.", "task"),
		busy:        counter("busy_seconds_total", "Time that a worker spent on a task, without commits.", "task"),
		failures:    counter("task_failures_total", "Number of failures after which a task continued at its last commit.", "task"),
		hits:        counter("cache_hits_total", "Number of rows that an operator found in its cache.", "task", "store"),
		misses:      counter("cache_misses_total", "Number of rows that an operator read from its store.", "task", "store"),
		writes:      counter("store_writes_total", "Number of rows written to a store and its changelog.", "task", "store"),
		cacheBytes:  gauge("cache_bytes", "Size of the cache of a store.", "task", "store"),
		storeBytes:  gauge("store_bytes", "Estimated size of a store.", "task", "store"),
		sinkRecords: counter("sink_records_total", "Number of records that the target of a sink has confirmed.", "sink"),
		sinkErrors:  counter("sink_failures_total", "Number of failures after which a sink tried again.", "sink"),
		sinkLag:     gauge("sink_lag_records", "Number of offsets that wait for the target of a sink.", "sink", "partition"),
		commits: f.NewHistogram(prometheus.HistogramOpts{
			Name: "commit_seconds", Help: "Duration of the commits of a worker.", Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14),
		}),
		tasks:      gauge("tasks", "Number of tasks of this process.").WithLabelValues(),
		standbys:   gauge("standbys", "Number of tasks of other processes whose state this process copies.").WithLabelValues(),
		standbyLag: gauge("standby_lag_records", "Number of changelog offsets that the copy of a store lacks.", "task", "store"),
		resets:     counter("resets_total", "Number of source partitions and stores that began again, because their topic was deleted and created again.", "topic"),
		outOfSpace: gauge("out_of_space", "1 while tasks wait for free space on the disk of their stores.").WithLabelValues(),
		watched:    gauge("watched_processes", "Number of other processes whose liveness port this process has reached.").WithLabelValues(),
		removed:    counter("removed_processes_total", "Number of processes that this process removed from the group before their session timeout.", "reason"),
	}
	if r == nil {
		return m, nil
	}
	if err := r.Register(registry); err != nil {
		return nil, fmt.Errorf("stream: metrics of app %q: %w: give each App of a process its own AppID or registerer", app, err)
	}
	return m, nil
}

// updateMetrics updates the metrics of the worker's tasks.
func (w *worker) updateMetrics() {
	m := w.app.metrics
	for _, r := range w.tasks {
		if r.phase != phaseRunning {
			continue
		}
		name := r.id.String()
		m.records.WithLabelValues(name).Add(float64(r.task.Records() - r.counted.records))
		m.emitted.WithLabelValues(name).Add(float64(r.task.Emitted() - r.counted.emitted))
		r.counted.records, r.counted.emitted = r.task.Records(), r.task.Emitted()
		m.busy.WithLabelValues(name).Add(r.busy.Seconds())
		r.busy = 0
		r.updateStoreMetrics(name)
		if asOf := r.fresh.asOf(); !asOf.IsZero() {
			m.behind.WithLabelValues(name).Set(time.Since(asOf).Seconds())
		}
		m.calls.WithLabelValues(name).Set(float64(r.task.PendingCalls()))
		for i := range r.sources {
			if t := r.task.Watermark(i); t >= 0 {
				m.watermark.WithLabelValues(name, r.sources[i].partition.Topic).Set(float64(t) / 1000)
			}
		}
		if t := r.task.StreamTime(); t >= 0 {
			m.streamTime.WithLabelValues(name).Set(float64(t) / 1000)
		}
	}
}

// updateStoreMetrics updates the metrics of the stores of a task.
func (r *running) updateStoreMetrics(name string) {
	m := r.worker.app.metrics
	if r.counted.caches == nil {
		r.counted.caches = make(map[string]plan.CacheFigures)
	}
	r.task.Caches(func(now plan.CacheFigures) {
		before := r.counted.caches[now.Store]
		m.hits.WithLabelValues(name, now.Store).Add(float64(now.Hits - before.Hits))
		m.misses.WithLabelValues(name, now.Store).Add(float64(now.Misses - before.Misses))
		m.writes.WithLabelValues(name, now.Store).Add(float64(now.Writes - before.Writes))
		m.cacheBytes.WithLabelValues(name, now.Store).Set(float64(now.Bytes))
		r.counted.caches[now.Store] = now
	})
	if now := time.Now(); now.Sub(r.counted.sizes) >= sizesInterval {
		r.counted.sizes = now
		for i, s := range r.stores {
			m.storeBytes.WithLabelValues(name, r.sub.Stores[i].Name).Set(float64(s.Engine().Size()))
		}
	}
}

// forget removes the metrics of a task that has left.
func (m *metrics) forget(id plan.TaskID) {
	for _, gauge := range []*prometheus.GaugeVec{m.streamTime, m.watermark, m.calls, m.behind, m.cacheBytes, m.storeBytes, m.restoreLeft} {
		gauge.DeletePartialMatch(prometheus.Labels{"task": id.String()})
	}
}
