package peers

import (
	"cmp"
	"context"
	"crypto/rand"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

type topic struct {
	*broker
	name       string
	partitions []int32
}

// createTopic returns when the broker serves the topic. If name is empty, it chooses one.
func (b *broker) createTopic(ctx context.Context, name string, partitions int32) (*topic, error) {
	t := &topic{broker: b, name: cmp.Or(name, rand.Text())}
	for p := range partitions {
		t.partitions = append(t.partitions, p)
	}
	create := kmsg.CreateTopicsRequestTopic{Topic: t.name, NumPartitions: partitions, ReplicationFactor: 1}
	for name, value := range b.topicConfig {
		create.Configs = append(create.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	request := kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{create}}
	response, err := request.RequestWith(ctx, b.client)
	if err == nil {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	return t, retry(ctx, func() error { _, err := t.ends(ctx, written); return err }, b.process)
}

// The isolation levels of Kafka.
const (
	written int8 = iota
	committed
)

// ends returns the offset after the last written or committed record of each partition.
func (t *topic) ends(ctx context.Context, isolation int8) ([]int64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c, err := dial(ctx, t.address)
	if err != nil {
		return nil, err
	}
	return t.endsVia(ctx, c, isolation)
}

func (t *topic) endsVia(ctx context.Context, c *conn, isolation int8) ([]int64, error) {
	asked := kmsg.ListOffsetsRequestTopic{Topic: t.name}
	for _, p := range t.partitions {
		asked.Partitions = append(asked.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	request := kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1, IsolationLevel: isolation, Topics: []kmsg.ListOffsetsRequestTopic{asked}}
	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	ends := make([]int64, len(t.partitions))
	for _, p := range response.Topics[0].Partitions {
		ends[p.Partition], err = p.Offset, cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
	}
	return ends, err
}

// read visits the committed records of a partition between two offsets.
func (t *topic) read(ctx context.Context, partition int, from, to int64, visit func(*record.Record)) error {
	p := client.Partition{Topic: t.name, Partition: int32(partition)}
	return t.client.ReadRange(ctx, p, from, to, true, func(r *record.Record) error { visit(r); return nil })
}

// delete frees the disk space of the topic. If that fails, the space is freed together with the broker.
func (t *topic) delete() {
	if t == nil || t.err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_ = t.client.DeleteTopics(ctx, t.name)
	time.Sleep(150 * time.Millisecond) // brokers remove the files in the background
}

// parallel calls f for 0 to n-1. The context of f ends at the first error, or when all calls have returned.
func parallel(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	for i := range n {
		group.Go(func() error { return f(ctx, i) })
	}
	return group.Wait()
}

func sum(values []int64) (total int64) {
	for _, v := range values {
		total += v
	}
	return total
}
