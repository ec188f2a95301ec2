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

// topic has a replica of each partition on every broker. The brokers take turns as leaders.
type topic struct {
	*cluster
	name       string
	partitions int
}

// createTopic returns when all leaders serve the topic. If name is empty, it chooses one.
func (c *cluster) createTopic(ctx context.Context, name string, partitions int) (*topic, error) {
	t := &topic{c, cmp.Or(name, rand.Text()), partitions}
	if !t.stored() {
		return t, nil
	}
	create := kmsg.CreateTopicsRequestTopic{Topic: t.name, NumPartitions: -1, ReplicationFactor: -1}
	for p := range partitions {
		assignment := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p)}
		for i := range c.nodes {
			assignment.Replicas = append(assignment.Replicas, int32((p+i)%len(c.nodes)+1))
		}
		create.ReplicaAssignment = append(create.ReplicaAssignment, assignment)
	}
	for name, value := range c.topicConfig {
		create.Configs = append(create.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	request := kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{create}}
	response, err := request.RequestWith(ctx, c.client)
	if err == nil {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	return t, retry(ctx, func() error { _, err := t.ends(ctx); return err }, c.nodes...)
}

// stored reports whether the topic belongs to real brokers and not to the null server.
func (t *topic) stored() bool { return t.client != nil }

func (t *topic) dial(ctx context.Context, partition int) (*conn, error) {
	return dial(ctx, t.addresses[partition%len(t.addresses)])
}

// ends returns the high watermark of each partition.
func (t *topic) ends(ctx context.Context) ([]int64, error) {
	ends := make([]int64, t.partitions)
	if !t.stored() {
		return ends, nil
	}
	return ends, parallel(ctx, t.partitions, func(ctx context.Context, p int) error {
		c, err := t.dial(ctx, p)
		if err != nil {
			return err
		}
		request := kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic:      t.name,
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: int32(p), CurrentLeaderEpoch: -1, Timestamp: -1}},
		}}}
		response, err := request.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		ends[p] = response.Topics[0].Partitions[0].Offset
		return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
	})
}

// read visits the committed records of a partition between two offsets.
func (t *topic) read(ctx context.Context, partition int, from, to int64, visit func(*record.Record)) error {
	p := client.Partition{Topic: t.name, Partition: int32(partition)}
	return t.client.ReadRange(ctx, p, from, to, true, func(r *record.Record) error { visit(r); return nil })
}

// delete frees the disk space of the topic. If that fails, the space is freed together with the cluster.
func (t *topic) delete() {
	if t == nil || !t.stored() || t.nodes[0].err() != nil {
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
