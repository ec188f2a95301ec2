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
	// Partitions is the partition count and Replication is the replication factor. -1 selects the cluster's default.
	Partitions  int32
	Replication int16
	// Config holds topic settings, keyed by their Kafka names.
	Config map[string]string
}

// CreateTopics creates topics, then waits until the brokers know about them and every partition has a leader. It
// joins the per-topic errors, including [ErrTopicExists] for a topic that already exists.
func (c *Client) CreateTopics(ctx context.Context, topics ...NewTopic) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 15_000
	for _, t := range topics {
		if err := checkTopics(ctx, kmsg.ACLOperationCreate, t.Name); err != nil {
			return err
		}
		req.Topics = append(req.Topics, t.request())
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

// createOnce sends one request. It returns the names of the topics that were created, and the errors for the rest.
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

// askTimeout limits the wait for each broker when polling all of them.
const askTimeout = time.Second

// awaitTopics waits until every reachable broker reports the topics with at least the given number of partitions,
// each with a leader. The controller responds before the brokers have caught up, and the caller's next request may go
// to any broker.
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
			c.metadata.store(names, topics, nil)
			return nil
		}
		if !c.sleep(ctx, backoff(try)/5) {
			return fmt.Errorf("client: topic %q has partitions without a leader: %w", waiting, ctx.Err())
		}
	}
}

// unfinished returns the name of a topic that is unknown, has too few partitions, or has a leaderless partition. It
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

// unfinishedOnSome returns the name of a topic that isn't ready on at least one broker, or "". It ignores
// unresponsive brokers, because they will learn about the topic before they serve clients again.
func (c *Client) unfinishedOnSome(ctx context.Context, brokers map[int32]string, names []string, partitions int) string {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	found := make(chan string, len(brokers))
	for id := range brokers {
		go func() {
			topics, _, err := metadataOf(ctx, kgoOf(c.kgo).Broker(int(id)), false, names)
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

// DeleteTopicByID deletes a topic, but never a later one with the same name. A cluster without topic IDs can't tell
// them apart.
func (c *Client) DeleteTopicByID(ctx context.Context, t *Topic) error {
	if err := checkTopics(ctx, kmsg.ACLOperationDelete, t.Name); err != nil {
		return err
	}
	if t.ID == [16]byte{} {
		return c.DeleteTopics(ctx, t.Name)
	}
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TopicNames = []string{t.Name} // only sent to brokers that are too old to accept an ID
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: t.ID}}
	if _, err := c.call(ctx, c.kgo, req); err != nil {
		return fmt.Errorf("client: delete topic %q: %w", t.Name, err)
	}
	return nil
}

// DeleteTopics deletes topics. It joins the per-topic errors.
func (c *Client) DeleteTopics(ctx context.Context, names ...string) error {
	if err := checkTopics(ctx, kmsg.ACLOperationDelete, names...); err != nil {
		return err
	}
	responses, err := Admin(c).DeleteTopics(ctx, names...)
	return joined(c, "delete topic", err, responses.Sorted(), func(r kadm.DeleteTopicResponse) (string, error) {
		return r.Topic, withMessage(known(r.Err), r.ErrMessage)
	})
}

// joined combines the per-item errors of a batch request. errorOf must pass them through [known].
func joined[R any](c *Client, action string, err error, responses []R, errorOf func(R) (name string, err error)) error {
	if err != nil && len(responses) == 0 {
		return fmt.Errorf("client: %s: %w", action, c.closedOr(known(err)))
	}
	var failed []error
	for _, r := range responses {
		if name, err := errorOf(r); err != nil {
			failed = append(failed, fmt.Errorf("client: %s %q: %w", action, name, err))
		}
	}
	return errors.Join(failed...)
}

// AddPartitions grows each topic to total partitions and waits until the brokers know about them. Some keys will then
// hash to different partitions.
func (c *Client) AddPartitions(ctx context.Context, total int, topics ...string) error {
	if err := checkTopics(ctx, kmsg.ACLOperationAlter, topics...); err != nil {
		return err
	}
	responses, err := Admin(c).UpdatePartitions(ctx, total, topics...)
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

// DeleteRecords deletes all records before the given offset in each partition.
func (c *Client) DeleteRecords(ctx context.Context, before map[Partition]int64) error {
	if len(before) == 0 {
		return nil
	}
	offsets := make(kadm.Offsets)
	for p, o := range before {
		if err := checkTopics(ctx, kmsg.ACLOperationDelete, p.Topic); err != nil {
			return err
		}
		offsets.Add(kadm.Offset{Topic: p.Topic, Partition: p.Partition, At: o})
	}
	responses, err := Admin(c).DeleteRecords(ctx, offsets)
	if err == nil {
		err = responses.Error()
	}
	if err != nil {
		return fmt.Errorf("client: delete records: %w", c.closedOr(err))
	}
	return nil
}

func (t NewTopic) request() kmsg.CreateTopicsRequestTopic {
	asked := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: t.Partitions, ReplicationFactor: t.Replication}
	for _, name := range slices.Sorted(maps.Keys(t.Config)) {
		asked.Configs = append(asked.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(t.Config[name])})
	}
	return asked
}
