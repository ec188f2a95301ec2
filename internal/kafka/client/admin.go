package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// NewTopic describes a topic to create.
type NewTopic struct {
	Name string
	// Partitions and Replication are the numbers of partitions and of replicas. -1 stands for the default of the
	// cluster.
	Partitions  int32
	Replication int16
	// Config contains settings by Kafka's names.
	Config map[string]string
}

// CreateTopics creates topics and waits until the brokers know them and every partition has a leader. The error joins
// the errors of all topics. A topic that exists returns [ErrTopicExists].
func (c *Client) CreateTopics(ctx context.Context, topics ...NewTopic) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 15_000
	for _, t := range topics {
		rt := kmsg.NewCreateTopicsRequestTopic()
		rt.Topic = t.Name
		rt.NumPartitions = t.Partitions
		rt.ReplicationFactor = t.Replication
		for _, name := range slices.Sorted(maps.Keys(t.Config)) {
			cfg := kmsg.NewCreateTopicsRequestTopicConfig()
			cfg.Name = name
			cfg.Value = kmsg.StringPtr(t.Config[name])
			rt.Configs = append(rt.Configs, cfg)
		}
		req.Topics = append(req.Topics, rt)
	}
	if len(req.Topics) == 0 {
		return nil
	}
	for p := c.patience(); ; {
		created, err := c.createOnce(ctx, req)
		if len(created) > 0 {
			return errors.Join(err, c.awaitTopics(ctx, created, 1))
		}
		if err == nil {
			return nil
		}
		if err := p.again(ctx, err); err != nil {
			return err
		}
	}
}

// createOnce returns the created topics and the errors of the others.
func (c *Client) createOnce(ctx context.Context, req *kmsg.CreateTopicsRequest) (created []string, err error) {
	resp, err := req.RequestWith(ctx, c.kgo)
	if err != nil {
		return nil, fmt.Errorf("client: create topics: %w", c.closedOr(err))
	}
	var failed []error
	for i := range resp.Topics {
		if err := messageError(resp.Topics[i].ErrorCode, resp.Topics[i].ErrorMessage); err != nil {
			failed = append(failed, fmt.Errorf("client: create topic %q: %w", resp.Topics[i].Topic, err))
		} else {
			created = append(created, resp.Topics[i].Topic)
		}
	}
	return created, errors.Join(failed...)
}

// askTimeout limits the wait for one of several brokers.
const askTimeout = time.Second

// awaitTopics waits until all reachable brokers know the topics with this many partitions and a leader for each. The
// controller answers earlier, and the next request can go to any broker.
func (c *Client) awaitTopics(ctx context.Context, names []string, partitions int) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.RetryTimeout)
	defer cancel()
	for try := 1; ; try++ {
		topics, brokers, err := metadataOf(ctx, c.kgo, false, names)
		waiting := unfinished(topics, names, partitions)
		switch {
		case err != nil && (ctx.Err() != nil || !passes(c.closedOr(err))):
			return c.closedOr(err)
		case waiting == "" && len(brokers) > 1:
			waiting = c.unfinishedOnSome(ctx, brokers, names, partitions)
		}
		if waiting == "" {
			c.metadata.store(names, topics)
			return nil
		}
		if !c.sleep(ctx, backoff(try)/5) {
			return fmt.Errorf("client: topic %q has partitions without a leader: %w", waiting, ctx.Err())
		}
	}
}

// unfinished returns the name of a topic that is unknown, has fewer partitions, or has partitions without a leader. It
// returns "" if there is none.
func unfinished(topics map[string]*Topic, names []string, partitions int) string {
	for _, name := range names {
		t, ok := topics[name]
		if !ok || len(t.Partitions) < partitions || slices.ContainsFunc(t.Partitions, func(p PartitionState) bool { return p.Leader < 0 }) {
			return name
		}
	}
	return ""
}

// unfinishedOnSome returns the name of a topic that is unfinished for one of the brokers. It ignores brokers that do not
// answer, because they learn about the topic before they serve clients again.
func (c *Client) unfinishedOnSome(ctx context.Context, brokers map[int32]string, names []string, partitions int) string {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	found := make(chan string, len(brokers))
	for id := range brokers {
		go func() {
			topics, _, err := metadataOf(ctx, c.kgo.Broker(int(id)), false, names)
			if err != nil {
				found <- ""
				return
			}
			found <- unfinished(topics, names, partitions)
		}()
	}
	waiting := ""
	for range brokers {
		waiting = cmp.Or(waiting, <-found)
	}
	return waiting
}

// DeleteTopics deletes topics. The error joins the errors of all topics.
func (c *Client) DeleteTopics(ctx context.Context, names ...string) error {
	responses, err := c.adm.DeleteTopics(ctx, names...)
	return joined(c, "delete topic", err, responses.Sorted(), func(r kadm.DeleteTopicResponse) (string, error) { return r.Topic, r.Err })
}

// joined joins the errors of a request that changes several things.
func joined[R any](c *Client, action string, err error, responses []R, errorOf func(R) (name string, err error)) error {
	if err != nil && len(responses) == 0 {
		return fmt.Errorf("client: %s: %w", action, c.closedOr(known(err)))
	}
	var failed []error
	for _, r := range responses {
		if name, err := errorOf(r); err != nil {
			failed = append(failed, fmt.Errorf("client: %s %q: %w", action, name, known(err)))
		}
	}
	return errors.Join(failed...)
}

// AddPartitions increases the number of partitions to total and waits until the brokers know them. Some keys move
// to other partitions.
func (c *Client) AddPartitions(ctx context.Context, total int, topics ...string) error {
	responses, err := c.adm.UpdatePartitions(ctx, total, topics...)
	var grown []string
	err = joined(c, "add partitions to topic", err, responses.Sorted(), func(r kadm.CreatePartitionsResponse) (string, error) {
		if r.Err == nil {
			grown = append(grown, r.Topic)
		}
		return r.Topic, withMessage(known(r.Err), r.ErrMessage)
	})
	if len(grown) > 0 {
		err = errors.Join(err, c.awaitTopics(ctx, grown, total))
	}
	return err
}

// DeleteRecords deletes the records of partitions before the given offsets.
func (c *Client) DeleteRecords(ctx context.Context, before map[Partition]int64) error {
	if len(before) == 0 {
		return nil
	}
	offsets := make(kadm.Offsets)
	for p, o := range before {
		offsets.Add(kadm.Offset{Topic: p.Topic, Partition: p.Partition, At: o})
	}
	responses, err := c.adm.DeleteRecords(ctx, offsets)
	if err == nil {
		err = responses.Error()
	}
	if err != nil {
		return fmt.Errorf("client: delete records: %w", c.closedOr(err))
	}
	return nil
}
