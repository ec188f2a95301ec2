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

// createTopic creates a topic and waits until the broker serves it. An empty name is replaced by a random one.
func (b *broker) createTopic(ctx context.Context, name string, partitions int32) (*topic, error) {
	t := &topic{broker: b, name: cmp.Or(name, rand.Text())}
	for p := range partitions {
		t.partitions = append(t.partitions, p)
	}
	create := kmsg.CreateTopicsRequestTopic{Topic: t.name, NumPartitions: partitions, ReplicationFactor: int16(len(b.nodes))}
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

// Values for the onlyCommitted argument of [topic.ends].
const written, committed = false, true

// ends returns the offset after the last written or committed record of each partition.
func (t *topic) ends(ctx context.Context, onlyCommitted bool) ([]int64, error) {
	offsets, err := t.client.ListOffsets(ctx, t.all(), client.LatestOffset, onlyCommitted)
	ends := make([]int64, len(t.partitions))
	for p, end := range offsets {
		ends[p.Partition] = end
	}
	return ends, err
}

func (t *topic) all() (all []client.Partition) {
	for _, p := range t.partitions {
		all = append(all, client.Partition{Topic: t.name, Partition: p})
	}
	return all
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
