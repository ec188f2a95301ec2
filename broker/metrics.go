package broker

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/leatlog/leat/broker/internal/net/server"
	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/plan/varint"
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
		collector(b.collectNode), collector(b.collectLogs), collector(b.collectTopics), collector(b.collectHealth), b.BackupMetrics())
	for key := range m.took {
		m.took[key] = sync.OnceValue(func() prometheus.Observer { return took.WithLabelValues(wire.Name(int16(key))) })
	}
	m.limited = m.bySetting("limit_refusals_total", "Connections and requests refused because a limit was reached, by setting.", "max.connections",
		"max.connections.per.ip", "queued.max.request.bytes", "socket.request.read.timeout.ms", "max.transactional.ids", "max.group.bytes")
	m.waited = m.bySetting("limit_wait_seconds_total", "Time that requests waited because a limit was reached, by setting.", "queued.max.request.bytes")
	m.expired = m.bySetting("limit_expired_ids_total", "Idle IDs that were expired early because a limit was "+
		"reached, by setting.", "max.producer.ids", "max.transactional.ids")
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

// collectNode reports the state of this node and its disk.
func (b *Broker) collectNode(out scrape) {
	image := b.node.Log.Image()
	out.gauge("ready", nil, truth(b.Ready()), "1 while the broker serves clients.")
	out.gauge("controller_active", nil, truth(b.node.Controller.Active()), "1 on the active controller.")
	out.gauge("metadata_offset", nil, float64(image.Offset()), "Offset of the last applied metadata entry.")
	out.gauge("topics", nil, float64(image.TopicCount()), "Topics in the cluster.")
	out.gauge("partitions", nil, float64(image.PartitionCount()), "Partitions in the cluster.")
	out.gauge("directory_damaged", nil, truth(b.directory.Damaged() != nil), "1 if the data directory accepts no writes because its disk failed.")
	out.gauge("disk_hung", nil, truth(b.node.Disk.Hung() != nil), "1 while a disk operation has been running for longer than disk.timeout.ms.")
	out.gauge("flush_sync", nil, truth(b.cfg.Flush == FlushSync), "1 if records are synced to disk before they are acknowledged, which is the default.")
	free := b.fromDisk(func() (float64, error) {
		free, _, err := b.directory.Space()
		return float64(free), err
	})
	out.gauge("disk_free_bytes", nil, free, "Free space for the data directory in bytes.")
}

// collectLogs reports on the compaction, damage and verification of this node's logs.
func (b *Broker) collectLogs(out scrape) {
	compaction := b.node.Replicas.Compaction()
	out.counter("compaction_runs_total", nil, compaction.Runs, "Number of log compactions.")
	out.counter("compaction_failures_total", nil, compaction.Failures, "Number of failed log compactions. The log has the reasons.")
	out.counter("compaction_read_bytes_total", nil, compaction.BytesRead, "Bytes read by compaction.")
	out.counter("compaction_written_bytes_total", nil, compaction.BytesWritten, "Bytes written by compaction.")
	out.counter("compaction_removed_records_total", nil, compaction.RecordsRemoved, "Records removed by compaction.")
	out.counter("compaction_unreadable_batches_total", nil, compaction.Unreadable, "Batches that compaction kept because it cannot read them. Each compaction counts them again.")
	out.counter("compaction_postponed_deletions_total", nil, compaction.Postponed, "Tombstones and transaction markers that compaction kept because it cannot read an earlier batch. Each compaction counts them again.")
	out.gauge("compaction_max_dirty_ratio", nil, compaction.MaxDirtyRatio, "Largest share of a log that is not compacted yet, from 0 to 1, at the last check.")
	out.gauge("compaction_working", nil, truth(compaction.Working), "1 while a log is being compacted.")
	out.counter("compaction_recopied_replicas_total", nil, b.node.Replicas.Recopies(), "Number of replicas that were copied again because they had missed tombstones or transaction markers.")

	out.counter("disk_full_errors_total", nil, b.node.Replicas.DiskFullErrors(), "Number of writes that failed for lack of space.")
	out.counter("doubtful_logs_total", nil, b.node.Replicas.Doubts(), "Number of logs found at startup to be damaged or too short, "+
		"or to end in an unreadable write.")
	out.counter("unclean_elections_total", nil, b.node.Controller.UncleanElections(), "Number of leaders that this controller has elected although they may lack committed records.")
	truncated := b.fromDisk(func() (float64, error) {
		list, err := b.directory.Truncated()
		return float64(len(list)), err
	})
	out.gauge("truncated_logs", nil, truncated, "Directories with committed records that a replica had to remove because its leader lacked them. They count until they are restored or deleted.")

	verification := b.node.Replicas.Verification()
	out.counter("verification_passes_total", nil, verification.Passes, "Number of completed verifications of all logs on this node.")
	out.counter("verification_read_bytes_total", nil, verification.Bytes, "Bytes read by verification.")
	out.counter("verification_damage_total", nil, verification.Damage, "Number of damaged ranges found. "+
		"Unrepaired damage is counted again by each verification.")
}

// fromDisk returns a value that is read from the disk, or -1 if the disk hangs or fails.
func (b *Broker) fromDisk(read func() (float64, error)) float64 {
	if b.node.Disk.Hung() == nil {
		if value, err := read(); err == nil {
			return value
		}
	}
	return -1
}

func truth(v bool) float64 { return float64(varint.Bool(v)) }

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
