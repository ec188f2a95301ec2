package broker

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/net/server"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// apiKeys is an upper bound on the API keys for which request metrics are kept.
const apiKeys = 96

// metrics are the metrics of a broker, its process and the Go runtime. Each broker has its own
// registry.
type metrics struct {
	registry    *prometheus.Registry
	connections prometheus.Gauge
	refused     prometheus.Counter
	received    prometheus.Counter
	sent        prometheus.Counter
	limited     *prometheus.CounterVec
	waited      *prometheus.CounterVec
	expired     *prometheus.CounterVec
	syncs       prometheus.Histogram
	// took returns the request duration histogram, in seconds, for each API key. The series are created lazily, so unused
	// APIs export nothing.
	took [apiKeys]func() prometheus.Observer
}

var _ server.Metrics = (*metrics)(nil)

func newMetrics(b *Broker) *metrics {
	m := &metrics{registry: prometheus.NewRegistry(),
		connections: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "leat", Name: "connections", Help: "Open client connections."}),
		refused:     prometheus.NewCounter(prometheus.CounterOpts{Namespace: "leat", Name: "connections_refused_total", Help: "Connections closed because of an invalid request or because there were too many."}),
		received:    prometheus.NewCounter(prometheus.CounterOpts{Namespace: "leat", Name: "request_bytes_total", Help: "Bytes received in requests."}),
		sent:        prometheus.NewCounter(prometheus.CounterOpts{Namespace: "leat", Name: "response_bytes_total", Help: "Bytes sent in responses."}),
	}
	m.syncs = prometheus.NewHistogram(prometheus.HistogramOpts{Namespace: "leat", Name: "sync_seconds",
		Help: "Duration of a group commit. Producers wait for it before their records are acknowledged.", Buckets: prometheus.ExponentialBuckets(0.0001, 3, 10)})
	took := prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "leat", Name: "request_seconds",
		Help: "Time from the arrival of a request until its response was sent, by API.", Buckets: prometheus.ExponentialBuckets(0.00025, 4, 9)}, []string{"api"})
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		m.connections, m.refused, m.received, m.sent, m.syncs, took,
		collector(b.collectTopics), collector(b.collectHealth), b.BackupMetrics())
	for key := range m.took {
		m.took[key] = sync.OnceValue(func() prometheus.Observer { return took.WithLabelValues(wire.Name(int16(key))) })
	}
	m.limited = m.bySetting("limit_refusals_total", "Connections and requests refused because a limit was reached, by setting.", "max.connections",
		"max.connections.per.ip", "queued.max.request.bytes", "socket.request.read.timeout.ms", "max.transactional.ids", "max.group.bytes")
	m.waited = m.bySetting("limit_wait_seconds_total", "Time that requests waited because a limit was reached, by setting.", "queued.max.request.bytes")
	m.expired = m.bySetting("limit_expired_ids_total", "Idle IDs that were expired early because a limit was "+
		"reached, by setting.", "max.producer.ids", "max.transactional.ids")
	m.gauges(b)
	return m
}

// bySetting registers a counter with one series per setting.
func (m *metrics) bySetting(name, help string, settings ...string) *prometheus.CounterVec {
	counters := prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "leat", Name: name, Help: help}, []string{"setting"})
	for _, setting := range settings {
		counters.WithLabelValues(setting) // create the series at 0, or alerts would miss its first increase
	}
	m.registry.MustRegister(counters)
	return counters
}

// gauges registers the metrics that are read at each scrape.
func (m *metrics) gauges(b *Broker) {
	gauge := func(name, help string, value func() float64) {
		m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "leat", Name: name, Help: help}, value))
	}
	gauge("ready", "1 while the broker serves clients.", func() float64 { return truth(b.Ready()) })
	gauge("controller_active", "1 on the active controller.", func() float64 { return truth(b.node.Controller.Active()) })
	gauge("metadata_offset", "Offset of the last applied metadata entry.", func() float64 { return float64(b.node.Log.Image().Offset()) })
	gauge("topics", "Topics in the cluster.", func() float64 { return float64(b.node.Log.Image().TopicCount()) })
	gauge("partitions", "Partitions in the cluster.", func() float64 { return float64(b.node.Log.Image().PartitionCount()) })
	gauge("directory_damaged", "1 if the data directory accepts no writes because its disk failed.",
		func() float64 { return truth(b.directory.Damaged() != nil) })
	gauge("disk_hung", "1 while a disk operation has been running for longer than disk.timeout.ms.", func() float64 { return truth(b.node.Disk.Hung() != nil) })
	gauge("flush_sync", "1 if records are synced to disk before they are acknowledged, which is the default.", func() float64 { return truth(b.cfg.Flush == FlushSync) })
	gauge("disk_free_bytes", "Free space for the data directory in bytes.", b.fromDisk(func() (float64, error) {
		free, _, err := b.directory.Space()
		return float64(free), err
	}))
	m.background(gauge, b)
}

// background registers the compaction and verification metrics.
func (m *metrics) background(gauge func(name, help string, value func() float64), b *Broker) {
	counter := func(name, help string, value func() int64) {
		m.registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Namespace: "leat", Name: name, Help: help}, func() float64 { return float64(value()) }))
	}
	compaction := func() storage.CleanerStats { return b.node.Replicas.Compaction() }
	counter("compaction_runs_total", "Number of log compactions.", func() int64 { return compaction().Runs })
	counter("compaction_failures_total", "Number of failed log compactions. The log has the reasons.", func() int64 { return compaction().Failures })
	counter("compaction_read_bytes_total", "Bytes read by compaction.", func() int64 { return compaction().BytesRead })
	counter("compaction_written_bytes_total", "Bytes written by compaction.", func() int64 { return compaction().BytesWritten })
	counter("compaction_removed_records_total", "Records removed by compaction.", func() int64 { return compaction().RecordsRemoved })
	counter("compaction_unreadable_batches_total", "Batches that compaction kept because it cannot read them. Each compaction counts them again.", func() int64 { return compaction().Unreadable })
	counter("compaction_postponed_deletions_total", "Tombstones and transaction markers that compaction kept because it cannot read an earlier batch. Each compaction counts them again.", func() int64 { return compaction().Postponed })
	gauge("compaction_max_dirty_ratio", "Largest share of a log that is not compacted yet, from 0 to 1, at the last check.", func() float64 { return compaction().MaxDirtyRatio })
	gauge("compaction_working", "1 while a log is being compacted.", func() float64 { return truth(compaction().Working) })
	counter("compaction_recopied_replicas_total", "Number of replicas that were copied again because they had missed tombstones or transaction markers.", func() int64 { return b.node.Replicas.Recopies() })

	counter("disk_full_errors_total", "Number of writes that failed for lack of space.", func() int64 { return b.node.Replicas.DiskFullErrors() })
	counter("doubtful_logs_total", "Number of logs found at startup to be damaged or too short, "+
		"or to end in an unreadable write.", func() int64 { return b.node.Replicas.Doubts() })
	counter("unclean_elections_total", "Number of leaders that this controller has elected although they may lack committed records.", func() int64 { return b.node.Controller.UncleanElections() })
	gauge("truncated_logs", "Directories with committed records that a replica had to remove because its leader lacked them. They count until they are restored or deleted.", b.fromDisk(func() (float64, error) {
		list, err := b.directory.Truncated()
		return float64(len(list)), err
	}))

	verification := func() replica.Verification { return b.node.Replicas.Verification() }
	counter("verification_passes_total", "Number of completed verifications of all logs on this node.", func() int64 { return verification().Passes })
	counter("verification_read_bytes_total", "Bytes read by verification.", func() int64 { return verification().Bytes })
	counter("verification_damage_total", "Number of damaged ranges found. "+
		"Unrepaired damage is counted again by each verification.", func() int64 { return verification().Damage })
}

// fromDisk returns a gauge's function for a value that is read from the disk. The value is -1 if the disk hangs or fails.
func (b *Broker) fromDisk(read func() (float64, error)) func() float64 {
	return func() float64 {
		if b.node.Disk.Hung() == nil {
			if value, err := read(); err == nil {
				return value
			}
		}
		return -1
	}
}

func truth(v bool) float64 {
	if v {
		return 1
	}
	return 0
}

// synced observes the duration of a group commit.
func (m *metrics) synced(took time.Duration, _ int) { m.syncs.Observe(took.Seconds()) }

func (m *metrics) ConnectionOpened() { m.connections.Inc() }
func (m *metrics) ConnectionClosed() { m.connections.Dec() }
func (m *metrics) RequestRefused()   { m.refused.Inc() }

func (m *metrics) RequestServed(key int16, requestBytes, responseBytes int, took time.Duration) {
	m.received.Add(float64(requestBytes))
	m.sent.Add(float64(responseBytes))
	if key >= 0 && key < apiKeys {
		m.took[key]().Observe(took.Seconds())
	}
}

// collector computes metrics at scrape time. It announces none in advance, because they depend on what the node
// knows.
type collector func(scrape)

func (collector) Describe(chan<- *prometheus.Desc)       {}
func (c collector) Collect(out chan<- prometheus.Metric) { c(out) }

// scrape receives a collector's samples.
type scrape chan<- prometheus.Metric

func (s scrape) gauge(name string, labels prometheus.Labels, value float64, help string) {
	s <- prometheus.MustNewConstMetric(prometheus.NewDesc("leat_"+name, help, nil, labels), prometheus.GaugeValue, value)
}

func (s scrape) counter(name string, labels prometheus.Labels, value int64, help string) {
	s <- prometheus.MustNewConstMetric(prometheus.NewDesc("leat_"+name, help, nil, labels), prometheus.CounterValue, float64(value))
}
