package rebuild

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// List returns the IDs of an app's rebuilds that haven't been removed.
func List(ctx context.Context, c *client.Client, app string) (ids []string, err error) {
	topics, err := c.TopicNames(ctx)
	for _, topic := range topics {
		id, isPlan := strings.CutSuffix(topic, plan.ManifestTopicName(""))
		if owner, _ := plan.RebuildOwner(id); isPlan && owner == app {
			ids = append(ids, strings.TrimPrefix(id, plan.RebuildApp(app, "")))
		}
	}
	return ids, err
}

// Remove deletes a rebuild's group and topics, except for the changelogs that the app has adopted. It fails
// while the rebuild still has processes, and can be repeated after any failure.
func Remove(ctx context.Context, c *client.Client, app, id string) error {
	rebuildApp := plan.RebuildApp(app, id)
	topics, found, err := topicsOf(ctx, c, rebuildApp)
	if err != nil || !found {
		return err
	}
	owner, err := plantopic.ReadManifest(ctx, c, app)
	if err != nil || owner == nil {
		return err
	}
	if err := c.DeleteGroups(ctx, rebuildApp); err != nil && !errors.Is(err, client.ErrUnknownGroup) {
		return err
	}
	adopted := owner.OwnTopics()
	topics = slices.DeleteFunc(topics, func(topic string) bool { return slices.Contains(adopted, topic) })
	if err := offline.DeleteTopics(ctx, c, append(topics, plan.ProgressTopic(rebuildApp))...); err != nil {
		return err
	}
	return offline.DeleteTopics(ctx, c, plan.ManifestTopicName(rebuildApp)) // delete the plan last, because a retry needs it to find the other topics
}

// topicsOf returns the internal topics in a rebuild's manifest. found is false if the rebuild has no manifest.
//
// Leat 0.2 doesn't convert a rebuild that 0.1 has abandoned, so that rebuild's topics are recognized by their names.
func topicsOf(ctx context.Context, c *client.Client, rebuildApp string) (topics []string, found bool, err error) {
	m, err := plantopic.ReadManifest(ctx, c, rebuildApp)
	if errors.Is(err, deploy.ErrOldManifest) {
		topics, err = c.TopicNames(ctx)
		return slices.DeleteFunc(topics, func(name string) bool {
			return !strings.HasPrefix(name, rebuildApp+"-") || name == plan.ManifestTopicName(rebuildApp)
		}), true, err
	}
	if m == nil {
		return nil, false, err
	}
	return m.OwnTopics(), true, nil
}
