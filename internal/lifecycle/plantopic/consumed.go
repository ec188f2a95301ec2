package plantopic

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

func consumedKey(app, topic string) string { return app + "/consumed/" + topic }

// MarkConsumed records that an app has committed offsets in an input. The cluster deletes a stopped app's offsets after a
// week, and without the mark, an app that has no state would mistake its next start for its first.
//
// The manifest can't serve as the mark, because it is written before the first commit. An app that crashed in between
// has no offsets either, and must be able to start.
func MarkConsumed(ctx context.Context, c *client.Client, app, topic string, id [16]byte, now time.Time) error {
	return Write(ctx, c, app, consumedKey(app, topic), []byte(TopicID(id)), now)
}

// FirstConsumed returns the first of the inputs that is marked as consumed and hasn't been recreated since, or "".
func FirstConsumed(ctx context.Context, c *client.Client, app string, inputs []string) (string, error) {
	planTopic := plan.ManifestTopicName(app)
	topics, err := c.Topics(ctx, append([]string{planTopic}, inputs...)...)
	if err != nil || topics[planTopic] == nil {
		return "", err
	}
	latest := map[string]string{}
	_, err = c.ReadToEnd(ctx, client.Partition{Topic: planTopic}, 0, func(r *plan.Record) error {
		latest[string(r.Key)] = string(r.Value)
		return nil
	})
	if err != nil {
		return "", err
	}
	for _, name := range inputs {
		if t := topics[name]; t != nil && latest[consumedKey(app, name)] == TopicID(t.ID) {
			return name, nil
		}
	}
	return "", nil
}
