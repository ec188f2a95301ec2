package rebuild

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// List returns the IDs of an app's rebuilds that haven't been removed.
func List(ctx context.Context, c *client.Client, app string) (ids []string, err error) {
	topics, err := c.TopicNames(ctx)
	for _, id := range plan.Apps(topics) {
		if owner, _ := plan.RebuildOwner(id); owner == app {
			ids = append(ids, strings.TrimPrefix(id, plan.RebuildApp(app, "")))
		}
	}
	return ids, err
}

// Remove deletes a rebuild's group and topics, except for the changelogs that the app has adopted. It fails
// while the rebuild still has processes, and can be repeated after any failure.
func Remove(ctx context.Context, c *client.Client, app, id string) error {
	rebuildApp := plan.RebuildApp(app, id)
	planTopic := plan.ManifestTopicName(rebuildApp)
	if found, err := c.Topics(ctx, planTopic); err != nil || len(found) == 0 {
		return err
	}
	topics, err := c.TopicNames(ctx)
	if err != nil {
		return err
	}
	owner, err := plantopic.ReadManifest(ctx, c, app)
	if err != nil || owner == nil {
		return err
	}
	if err := c.DeleteGroups(ctx, rebuildApp); err != nil && !errors.Is(err, client.ErrUnknownGroup) {
		return err
	}
	adopted := owner.InternalTopics()
	topics = slices.DeleteFunc(topics, func(topic string) bool {
		return !plan.IsCreatedName(rebuildApp, topic) || topic == planTopic || slices.Contains(adopted, topic)
	})
	if err := offline.DeleteTopics(ctx, c, topics...); err != nil {
		return err
	}
	return offline.DeleteTopics(ctx, c, planTopic) // delete the plan last, because a retry needs it to find the rebuild
}
