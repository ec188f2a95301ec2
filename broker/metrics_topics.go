package broker

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/broker/internal/coordinator/group"
	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/security/printable"
)

// topicTotals sums the metrics of a topic's local replicas.
type topicTotals struct {
	replica.Traffic
	bytes int64
}

// collectTopics collects per-topic and per-group metrics at scrape time. That way, deleted topics and groups leave no
// series behind, and partitions only need to keep a few counters.
func (b *Broker) collectTopics(out scrape) {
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
		topic, _ := image.Topic(r.Topic())
		if p := topic.Partition(r.Index()); p != nil && len(p.ISR) < len(p.Replicas) {
			underReplicated++
		}
	})
	out.gauge("partitions_led", nil, float64(led), "Partitions that this node leads.")
	out.gauge("partitions_under_replicated", nil, float64(underReplicated), "Partitions led by this node with replicas that are not in sync.")
	for name, t := range topics {
		ofTopic := prometheus.Labels{"topic": name}
		out.counter("topic_received_records_total", ofTopic, t.Records, "Records written by clients to this node.")
		out.counter("topic_received_bytes_total", ofTopic, t.Received, "Bytes of record batches written by clients to this node.")
		out.counter("topic_sent_bytes_total", ofTopic, t.Sent, "Bytes of record batches sent to consumers by this node.")
		out.gauge("topic_log_bytes", ofTopic, float64(t.bytes), "Bytes of the topic's segments on this node.")
	}
	b.collectLag(image, out)
}

// collectLag collects the lag of groups.
func (b *Broker) collectLag(image *metadata.Image, out scrape) {
	type key struct{ group, topic string }
	labels := func(k key) prometheus.Labels {
		return prometheus.Labels{"group": printable.Label(k.group), "topic": k.topic}
	}
	lag := make(map[key]int64)
	var commits []group.Committed
	b.node.Coordinators.Groups.EachCommitted(func(c group.Committed) { commits = append(commits, c) })
	for _, c := range commits {
		topic, ok := image.Topic(c.Topic)
		if !ok {
			continue
		}
		r, err := b.node.Replicas.Replica(topic.ID, c.Partition)
		if err != nil {
			continue
		}
		lag[key{c.GroupID, c.Topic}] += max(0, r.HighWatermark()-c.Offset)
	}
	for k, v := range lag {
		out.gauge("group_lag_records", labels(k), float64(v),
			"Records after the committed offsets of a group that this node coordinates, in the partitions that it has a replica of.")
	}
	uncommitted := make(map[key]int)
	b.node.Coordinators.Groups.EachUncommitted(func(group string, p metadata.TopicPartition) { uncommitted[key{group, p.Topic}]++ })
	for k, n := range uncommitted {
		if _, exists := image.Topic(k.topic); exists {
			out.gauge("group_uncommitted_partitions", labels(k), float64(n),
				"Partitions that are assigned to a group member but have no committed offset. ")
		}
	}
}
