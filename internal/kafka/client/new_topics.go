package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka's controller creates a topic, and the brokers learn about it a moment later. In between, the controller says
// that the topic already exists while a broker says that it doesn't. This affects processes that start together, and
// programs that are started right after their topics are created.

// newTopicDelay is how long [Client.NeededTopics] waits for a missing topic if the controller won't say whether it
// exists.
const newTopicDelay = 3 * time.Second

// NeededTopics is like [Client.Topics], but waits for newly created topics to reach the brokers. Use it when a
// missing topic is fatal.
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
	// Errors can be ignored here: the final lookup will either omit the topic or fail in the same way.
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

// TakenNames returns the names that are already in use by topics. It sends a validate-only create request to the
// controller, which knows about new topics before the brokers do. As a result, it can't detect topics that the client
// isn't allowed to create.
func (c *Client) TakenNames(ctx context.Context, names ...string) ([]string, error) {
	taken, _, err := c.askController(ctx, names)
	return taken, err
}

// askController returns the names of topics that exist, and the names that the controller refused to check.
func (c *Client) askController(ctx context.Context, names []string) (taken, unclear []string, err error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 15_000
	req.ValidateOnly = true
	for _, name := range names {
		req.Topics = append(req.Topics, NewTopic{Name: name, Partitions: 1, Replication: 1}.request())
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
