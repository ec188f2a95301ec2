package plantopic

import (
	"cmp"
	"context"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// ConsumedKey returns the key of the note that [MarkConsumed] writes. A reset removes the note.
func ConsumedKey(app, topic string) string { return app + "/consumed/" + topic }

// MarkConsumed records that an app has committed offsets in an input. The cluster deletes a stopped app's offsets after a
// week, and without the mark, an app that has no state would mistake its next start for its first.
//
// The manifest can't serve as the mark, because it is written before the first commit. An app that crashed in between
// has no offsets either, and must be able to start.
func MarkConsumed(ctx context.Context, c *client.Client, app, topic string, id [16]byte, now time.Time) error {
	return Write(ctx, c, app, ConsumedKey(app, topic), []byte(TopicID(id)), now)
}

// FirstConsumed returns the first of the inputs that is marked as consumed and hasn't been recreated since, or "". isAnyRecreated
// is set if an input has been recreated since it was marked.
func FirstConsumed(ctx context.Context, c *client.Client, app string, inputs []string) (first string, isAnyRecreated bool, err error) {
	topics, err := c.Topics(ctx, append([]string{plan.ManifestTopicName(app)}, inputs...)...)
	if err != nil {
		return "", false, err
	}
	marks, err := ReadNotes(ctx, c, app, ConsumedKey(app, ""))
	for _, name := range inputs {
		switch consumed := marks[name]; {
		case consumed == "" || topics[name] == nil:
		case consumed == TopicID(topics[name].ID):
			first = cmp.Or(first, name)
		default:
			isAnyRecreated = true
		}
	}
	return first, isAnyRecreated, err
}

// ConsumedID returns the ID that an input had when the app last marked it as consumed, or "".
func ConsumedID(ctx context.Context, c *client.Client, app, topic string) (string, error) {
	mark, err := LastNote(ctx, c, app, ConsumedKey(app, topic))
	return mark.Value, err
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
	if err != nil || m == nil || m.Input(topic) == nil {
		return false, err
	}
	if ranWith := m.Input(topic).ID; ranWith != "" {
		return ranWith != ManifestID(id), nil
	}
	consumed, err := ConsumedID(ctx, c, app, topic) // the manifest has no ID for a topic that the app itself has created
	return consumed != "" && consumed != TopicID(id), err
}
