package broker

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/broker/internal/coordinator/group"
	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/security/printable"
)

// topicMetrics collects per-topic and per-group metrics at scrape time. That way, deleted topics and groups leave no
// series behind, and partitions only need to keep a few counters.
type topicMetrics struct {
	broker *Broker

	records, received, sent, size *prometheus.Desc
	led, underReplicated          *prometheus.Desc
	lag, uncommitted              *prometheus.Desc
}

func newTopicMetrics(b *Broker) *topicMetrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(prometheus.BuildFQName("leat", "", name), help, labels, nil)
	}
	return &topicMetrics{broker: b,
		records:         desc("topic_received_records_total", "Records written by clients to this node.", "topic"),
		received:        desc("topic_received_bytes_total", "Bytes of record batches written by clients to this node.", "topic"),
		sent:            desc("topic_sent_bytes_total", "Bytes of record batches sent to consumers by this node.", "topic"),
		size:            desc("topic_log_bytes", "Bytes of the topic's segments on this node.", "topic"),
		led:             desc("partitions_led", "Partitions that this node leads."),
		underReplicated: desc("partitions_under_replicated", "Partitions led by this node with replicas that are not in sync."),
		lag: desc("group_lag_records", "Records after the committed offsets of a group that this node coordinates, "+
			"in the partitions that it has a replica of.", "group", "topic"),
		uncommitted: desc("group_uncommitted_partitions", "Partitions that are assigned to a group member but have no committed offset. ", "group", "topic"),
	}
}

// Describe implements prometheus.Collector.
func (m *topicMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.records, m.received, m.sent, m.size, m.led, m.underReplicated, m.lag, m.uncommitted} {
		out <- d
	}
}

// topicTotals sums the metrics of a topic's local replicas.
type topicTotals struct {
	replica.Traffic
	bytes int64
}

// Collect implements prometheus.Collector.
func (m *topicMetrics) Collect(out chan<- prometheus.Metric) {
	b := m.broker
	if b.node.Disk.Hung() != nil {
		return // a hung write may hold log or group locks, and the scrape must not block on them
	}
	image := b.node.Log.Published()
	topics := make(map[string]*topicTotals)
	var led, underReplicated int
	b.node.Replicas.Each(func(r *replica.Replica) {
		t := topics[r.Topic()]
		if t == nil {
			t = new(topicTotals)
			topics[r.Topic()] = t
		}
		t.Add(r.Traffic())
		if r.Log() != nil {
			t.bytes += r.Log().Size()
		}
		if r.Role() != replica.Leader {
			return
		}
		led++
		topic, ok := image.Topic(r.Topic())
		if !ok || int(r.Index()) >= len(topic.Partitions) {
			return
		}
		p := &topic.Partitions[r.Index()]
		if len(p.ISR) < len(p.Replicas) {
			underReplicated++
		}
	})
	gauge := func(d *prometheus.Desc, v int) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v))
	}
	gauge(m.led, led)
	gauge(m.underReplicated, underReplicated)
	for name, t := range topics {
		counter := func(d *prometheus.Desc, v int64) {
			out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), name)
		}
		counter(m.records, t.Records)
		counter(m.received, t.Received)
		counter(m.sent, t.Sent)
		out <- prometheus.MustNewConstMetric(m.size, prometheus.GaugeValue, float64(t.bytes), name)
	}
	m.collectLag(image, out)
}

// collectLag collects the lag of groups.
func (m *topicMetrics) collectLag(image *metadata.Image, out chan<- prometheus.Metric) {
	type key struct{ group, topic string }
	lag := make(map[key]int64)
	var commits []group.Committed
	m.broker.node.Coordinators.Groups.EachCommitted(func(c group.Committed) { commits = append(commits, c) })
	for _, c := range commits {
		topic, ok := image.Topic(c.Topic)
		if !ok {
			continue
		}
		r, err := m.broker.node.Replicas.Replica(topic.ID, c.Partition)
		if err != nil {
			continue
		}
		lag[key{c.GroupID, c.Topic}] += max(0, r.HighWatermark()-c.Offset)
	}
	for k, v := range lag {
		out <- prometheus.MustNewConstMetric(m.lag, prometheus.GaugeValue, float64(v), printable.Label(k.group), k.topic)
	}
	uncommitted := make(map[key]int)
	m.broker.node.Coordinators.Groups.EachUncommitted(func(group string, p metadata.TopicPartition) { uncommitted[key{group, p.Topic}]++ })
	for k, n := range uncommitted {
		if _, exists := image.Topic(k.topic); exists {
			out <- prometheus.MustNewConstMetric(m.uncommitted, prometheus.GaugeValue, float64(n), printable.Label(k.group), k.topic)
		}
	}
}
