package plantopic

import (
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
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

// ConsumedID returns the ID that an input had when the app last marked it as consumed, or "".
func ConsumedID(ctx context.Context, c *client.Client, app, topic string) (string, error) {
	topics, err := c.Topics(ctx, plan.ManifestTopicName(app))
	if err != nil || len(topics) == 0 {
		return "", err
	}
	marks, _, err := Values(ctx, c, app, consumedKey(app, topic), 0)
	if err != nil || len(marks) == 0 {
		return "", err
	}
	return string(marks[len(marks)-1]), nil
}

// HasReadPredecessor reports whether one of an app's inputs has been recreated since the app read it, and the app has no
// position in the new topic.
func HasReadPredecessor(ctx context.Context, c *client.Client, app, topic string) (bool, error) {
	topics, err := c.Topics(ctx, topic)
	if err != nil || topics[topic] == nil {
		return false, err
	}
	id := topics[topic].ID
	fetched, err := c.CommittedSoFar(ctx, app, nil)
	if err != nil {
		return false, err
	}
	for p, o := range SalvageOffsets(fetched) {
		if p.Topic == topic && o.Checkpoint.TopicID == id {
			return false, nil
		}
	}
	m, err := ReadManifest(ctx, c, app)
	if err != nil || m == nil {
		return false, err
	}
	i := slices.IndexFunc(m.Topics, func(t deploy.ManifestTopic) bool { return t.Topic == topic && t.Role == "source" })
	if i < 0 {
		return false, nil
	}
	if ranWith := m.Topics[i].ID; ranWith != "" {
		return ranWith != ManifestID(id), nil
	}
	consumed, err := ConsumedID(ctx, c, app, topic) // the manifest has no ID for a topic that the app itself has created
	return consumed != "" && consumed != TopicID(id), err
}
