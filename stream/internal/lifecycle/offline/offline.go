package offline

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// CheckStopped returns an error if the app's consumer group still has members.
func CheckStopped(ctx context.Context, c *client.Client, app string) error {
	group, err := plantopic.DescribeGroup(ctx, c, app)
	if err != nil || len(group.Members) == 0 {
		return err
	}
	var members []string
	for _, m := range group.Members {
		name := m.ID
		if m.InstanceID != "" {
			name = "instance " + m.InstanceID
		}
		members = append(members, fmt.Sprintf("%s at %s", name, strings.TrimPrefix(m.Host, "/")))
	}
	return fmt.Errorf("%w: the app is running: stop its processes first (one that was killed, or has a Config.InstanceID, counts until its session ends): %s",
		client.ErrGroupNotEmpty, strings.Join(members, ", "))
}

// AbortFeed aborts the transaction that a killed process may have left open in a source's topic. That transaction would
// otherwise block readers for minutes.
func AbortFeed(ctx context.Context, c *client.Client, app, name string) error {
	return c.Fence(ctx, plan.FeedTransactionalID(app, name), time.Minute)
}

// CheckDeletable returns an error unless the client may delete all of the topics. The ACLs of Leat 0.2 cover only
// some of an app's topics, and an operator may have protected one. Without this check, a reset or a restore could stop
// halfway and leave an app that can't start.
func CheckDeletable(ctx context.Context, c *client.Client, names []string) error {
	denied, err := c.Denied(ctx, kmsg.ACLOperationDelete, names...)
	if err != nil {
		return err
	}
	if len(denied) > 0 {
		return fmt.Errorf("%w to delete the topics %s: %s", client.ErrNotAuthorized, strings.Join(denied, ", "), manifest.GrantAdvice)
	}
	found, err := c.FindTopics(ctx, names)
	if err != nil {
		return err
	}
	var refusals []error
	for _, name := range slices.Sorted(maps.Keys(found)) { // a client that expects its topics would wait a minute for a missing one
		settings, err := c.TopicConfigs(ctx, name)
		switch {
		case errors.Is(err, client.ErrUnknownTopic), errors.Is(err, client.ErrNotAuthorized): // deleting doesn't require that permission
		case err != nil:
			return err
		case settings[name][metadata.ProtectedKey].Value == "true":
			refusals = append(refusals, fmt.Errorf("topic %s must be deleted, but it is protected: have an administrator run `%s`", name, plantopic.ProtectCommand(name, false)))
		}
	}
	return errors.Join(refusals...)
}

// poll is how often to check whether a topic has appeared or disappeared.
const poll = 50 * time.Millisecond

// DeleteTopics deletes topics and waits until they are gone, so that the app does not find them at its next start.
func DeleteTopics(ctx context.Context, c *client.Client, names ...string) error {
	topics, err := c.FindTopics(ctx, names)
	if err != nil {
		return err
	}
	return DeleteByID(ctx, c, slices.Collect(maps.Values(topics))...)
}

// CreateTopic creates a topic as an app would, unless it exists, and waits until the cluster lists it.
func CreateTopic(ctx context.Context, c *client.Client, t client.NewTopic) (*client.Topic, error) {
	for err := client.ErrTopicExists; ; {
		if err != nil { // retry after ErrTopicExists, which Kafka also returns while deleting a topic
			if err = plantopic.Create(ctx, c, t); err != nil && !errors.Is(err, client.ErrTopicExists) {
				return nil, err
			}
		}
		if topics, err := c.Topics(ctx, t.Name); err != nil || topics[t.Name] != nil {
			return topics[t.Name], err
		}
		if !pause.For(ctx, poll) {
			return nil, ctx.Err()
		}
	}
}
