package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The controller of Kafka creates a topic, and the brokers learn about it a moment later. Meanwhile the controller answers "the topic
// exists already", and a broker "there is no such topic". Processes that start together meet this, and so does a program that a
// script starts right after it has created the topics.

// newTopicDelay is how long [Client.NeededTopics] waits for a topic about which it may not ask the controller.
const newTopicDelay = 3 * time.Second

// NeededTopics is like [Client.Topics], for a caller that gives up if a topic is missing. It waits for topics that have just been
// created, until the brokers know them.
func (c *Client) NeededTopics(ctx context.Context, names ...string) (map[string]*Topic, error) {
	topics, err := c.Topics(ctx, names...)
	missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return topics[name] != nil })
	if err != nil || len(missing) == 0 {
		return topics, err
	}
	taken, unclear, err := c.askController(ctx, missing)
	if err != nil {
		return nil, err
	}
	// If a wait fails, the topic is missing in the result, or the last request has the same error.
	if len(taken) > 0 {
		_ = c.awaitTopics(ctx, taken, 1)
	}
	if len(unclear) > 0 {
		short, cancel := context.WithTimeout(ctx, newTopicDelay)
		defer cancel()
		_ = c.awaitTopics(short, unclear, 1)
	}
	return c.Topics(ctx, names...)
}

// TakenNames returns those of some names that a topic has. It asks the controller, which knows a new topic before the brokers do, by
// pretending to create them. So it finds none that the client may not create.
func (c *Client) TakenNames(ctx context.Context, names ...string) ([]string, error) {
	taken, _, err := c.askController(ctx, names)
	return taken, err
}

// askController returns the names that topics have, and those for which the controller has refused to answer.
func (c *Client) askController(ctx context.Context, names []string) (taken, unclear []string, err error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 15_000
	req.ValidateOnly = true
	for _, name := range names {
		t := kmsg.NewCreateTopicsRequestTopic()
		t.Topic = name
		t.NumPartitions = 1
		t.ReplicationFactor = 1
		req.Topics = append(req.Topics, t)
	}
	if len(names) == 0 {
		return nil, nil, nil
	}
	err = c.patience().retry(ctx, func() error {
		resp, err := req.RequestWith(ctx, c.kgo)
		taken, unclear = nil, nil
		if err != nil {
			return fmt.Errorf("client: look for topics: %w", c.closedOr(err))
		}
		for _, t := range resp.Topics {
			switch err := messageError(t.ErrorCode, t.ErrorMessage); {
			case err == nil:
			case errors.Is(err, ErrTopicExists):
				taken = append(taken, t.Topic)
			case passes(err):
				return fmt.Errorf("client: look for topic %q: %w", t.Topic, err)
			default:
				unclear = append(unclear, t.Topic)
			}
		}
		return nil
	})
	return taken, unclear, err
}
