package plantopic

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// Intent says whether an app is meant to run. Its group looks the same after a crash as after a regular stop, so the processes note
// that in the plan topic: each one that is stopped writes [Stopped] before it leaves the group, and after each rebalance one of those that
// remain writes [Running]. An app that has no processes and is still Running has crashed.
type Intent string

// The intents.
const (
	// NoIntent is that of an app without a plan topic.
	NoIntent Intent = ""
	Running  Intent = "running"
	Stopped  Intent = "stopped"
)

func intentKey(app string) string { return app + "/intent" }

// WriteIntent replaces the intent of an app. The plan topic must exist.
func WriteIntent(ctx context.Context, c *client.Client, app string, intent Intent, now time.Time) error {
	return Write(ctx, c, app, intentKey(app), []byte(intent), now)
}

// ReadIntent returns the intent of an app, and the time at which it was written.
func ReadIntent(ctx context.Context, c *client.Client, app string) (intent Intent, at time.Time, err error) {
	if !plan.ValidName(app) {
		return NoIntent, at, nil
	}
	name := plan.ManifestTopicName(app)
	topics, err := c.Topics(ctx, name)
	if err != nil || topics[name] == nil || len(topics[name].Partitions) != 1 { // not a plan topic, and perhaps large
		return NoIntent, at, err
	}
	_, err = c.ReadToEnd(ctx, client.Partition{Topic: name}, 0, func(r *plan.Record) error {
		if string(r.Key) == intentKey(app) {
			intent = Intent(r.Value)
			at = time.UnixMilli(r.Timestamp)
		}
		return nil
	})
	return intent, at, err
}

// AnnounceStop records that a member of the app's group is stopping, and returns the members that have announced their
// stop before it. Announcements matter only for seconds, so they share one key and compaction removes them.
func AnnounceStop(ctx context.Context, c *client.Client, app, member string, now time.Time) (earlier []string, err error) {
	key := intentKey(app) + "/stopping"
	if err := Write(ctx, c, app, key, []byte(member), now); err != nil {
		return nil, err
	}
	announced, _, err := Values(ctx, c, app, key, 0)
	for _, id := range announced {
		if string(id) == member {
			break
		}
		earlier = append(earlier, string(id))
	}
	return earlier, err
}
