package controller

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// benchCluster returns a cluster with topics of ten partitions and three replicas each.
func benchCluster(b *testing.B, brokers, topics int) *world {
	w := newWorld(b)
	w.quiet = true
	w.step(BecameLeader{Epoch: 1, Image: w.committed, ClusterID: w.uuid()})
	for id := range int32(brokers) {
		w.ask(1, RegistrationRequest(&metadata.Broker{ID: id, Incarnation: w.uuid()}))
	}
	w.commit(len(w.queue))
	for id := range int32(brokers) {
		w.ask(1, &kmsg.BrokerHeartbeatRequest{BrokerID: id, BrokerEpoch: int64(id), CurrentMetadataOffset: w.offset})
	}
	w.commit(len(w.queue))
	for n := range topics {
		t := kmsg.NewCreateTopicsRequestTopic()
		t.Topic = fmt.Sprintf("topic-%d", n)
		t.NumPartitions = 10
		t.ReplicationFactor = 3
		w.ask(1, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{t}})
		w.commit(len(w.queue))
	}
	return w
}

// BenchmarkFence fences a broker that leads 2,000 of 10,000 partitions and is in sync for 6,000. It
// measures the decision, and encoding and applying the entry.
func BenchmarkFence(b *testing.B) {
	w := benchCluster(b, 5, 1000)
	epoch := int64(0)
	for b.Loop() {
		fx := w.c.Step(w.now, Request{Body: &kmsg.BrokerHeartbeatRequest{BrokerEpoch: epoch, CurrentMetadataOffset: w.offset, WantFence: true}})
		var changes []metadata.Change
		for _, p := range fx.Proposals {
			changes = append(changes, p.Changes...)
		}
		value := metadata.Encode(changes)
		if _, _, err := w.committed.Apply(w.offset+1, 1, changes); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(len(changes)-1), "partitions")
		b.ReportMetric(float64(len(value)), "entry-bytes")
		w.c.Step(w.now, Failed{Image: w.committed}) // back to the state before
	}
}

// BenchmarkAlterPartition changes the in-sync replicas of one partition among 10,000. The cost must
// not depend on the other partitions.
func BenchmarkAlterPartition(b *testing.B) {
	w := benchCluster(b, 5, 1000)
	t := w.committed.Topics()[0]
	p := &t.Partitions[0]
	asked := kmsg.AlterPartitionRequestTopicPartition{Partition: 0, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch,
		NewEpochISR: []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{{BrokerID: p.Leader, BrokerEpoch: -1}}}
	e := &kmsg.AlterPartitionRequest{BrokerID: p.Leader, BrokerEpoch: int64(p.Leader),
		Topics: []kmsg.AlterPartitionRequestTopic{{TopicID: t.ID, Partitions: []kmsg.AlterPartitionRequestTopicPartition{asked}}}}
	var offset int64
	for b.Loop() {
		fx := w.c.Step(w.now, Request{Body: e})
		offset++
		next, _, err := w.committed.Apply(w.offset+offset, 1, fx.Proposals[0].Changes)
		if err != nil {
			b.Fatal(err)
		}
		w.committed = next
		w.c.Step(w.now, Committed{Proposal: fx.Proposals[0].ID, Image: next})
		asked := &e.Topics[0].Partitions[0]
		asked.PartitionEpoch++
		if len(asked.NewEpochISR) == 1 {
			asked.NewEpochISR = nil
			for _, id := range p.Replicas {
				asked.NewEpochISR = append(asked.NewEpochISR, kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: id, BrokerEpoch: -1})
			}
		} else {
			asked.NewEpochISR = []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{{BrokerID: p.Leader, BrokerEpoch: -1}}
		}
	}
}

// BenchmarkHeartbeat measures the most frequent request.
func BenchmarkHeartbeat(b *testing.B) {
	w := benchCluster(b, 5, 1000)
	for b.Loop() {
		w.now = w.now.Add(time.Millisecond)
		w.c.Step(w.now, Request{Body: &kmsg.BrokerHeartbeatRequest{BrokerID: 1, BrokerEpoch: 1, CurrentMetadataOffset: w.offset}})
	}
}
