package plantopic

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// Skip is an administrator's permission to skip unreadable batches from offset First to Last. It stays in the plan
// topic, because every later changelog restore will hit the same batch.
type Skip struct {
	Topic string `json:"topic"`
	// ID is the topic's id in hexadecimal. The offsets mean nothing in another topic of the same name.
	ID        string `json:"id"`
	Partition int32  `json:"partition"`
	First     int64  `json:"first"`
	Last      int64  `json:"last"`
}

// Skips lists the offset ranges that an app may skip.
type Skips []Skip

// Allow reports whether one permission covers all offsets of a batch.
func (s Skips) Allow(damage *client.UnreadableError) bool {
	return slices.ContainsFunc(s, func(s Skip) bool {
		return s.Topic == damage.Topic && s.Partition == damage.Partition && s.First <= damage.First && damage.Last <= s.Last
	})
}

// ExplainDamage adds a remedy to the error for an unreadable batch.
func ExplainDamage(app string, damage *client.UnreadableError) error {
	return fmt.Errorf("%w. If no replica has these records, continue without them with `leat app skip %s %s %d %d-%d`",
		damage, app, damage.Topic, damage.Partition, damage.First, damage.Last)
}

func skipPrefix(app string) string { return app + "/skip/" }

// WriteSkip stores s, bound to the topic's current ID.
func WriteSkip(ctx context.Context, c *client.Client, app string, s Skip, now time.Time) error {
	name := plan.ManifestTopicName(app)
	topics, err := c.Topics(ctx, s.Topic, name)
	switch t := topics[s.Topic]; {
	case err != nil:
		return err
	case !t.Has(s.Partition):
		return fmt.Errorf("partition %d of topic %q does not exist: copy the command from the app's error message", s.Partition, s.Topic)
	case topics[name] == nil:
		return fmt.Errorf("app %q: %w", app, ErrNoApp)
	}
	s.ID = TopicID(topics[s.Topic].ID)
	value, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return Write(ctx, c, app, s.key(app), value, now)
}

func (s Skip) key(app string) string {
	return fmt.Sprintf("%s%s/%d/%d-%d", skipPrefix(app), s.Topic, s.Partition, s.First, s.Last)
}

// ReadSkips returns an app's skips, except those for topics that have since been deleted or recreated.
func ReadSkips(ctx context.Context, c *client.Client, app string) (skips Skips, err error) {
	notes, err := ReadNotes(ctx, c, app, skipPrefix(app))
	for _, note := range notes {
		var s Skip
		if json.Unmarshal([]byte(note), &s) != nil { // a reset has revoked it
			continue
		}
		topics, err := c.Topics(ctx, s.Topic)
		if err != nil {
			return nil, err
		}
		if t := topics[s.Topic]; t != nil && TopicID(t.ID) == s.ID {
			skips = append(skips, s)
		}
	}
	return skips, err
}
