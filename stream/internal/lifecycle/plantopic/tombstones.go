package plantopic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// ReadTombstoneRetention returns the shortest tombstone retention among some of an app's changelogs.
//
// If the app may not read a changelog's setting, the value that it has created the changelog with applies, and every start
// warns of the missing permission. Treating the setting as unknown would keep the app from ever restoring a store.
func ReadTombstoneRetention(ctx context.Context, c *client.Client, changelogs ...string) (record.TombstoneRetention, error) {
	settings, err := c.TopicConfigs(ctx, changelogs...)
	if err != nil && !errors.Is(err, client.ErrNotAuthorized) {
		return 0, fmt.Errorf("check how long the topics %v keep their tombstones: %w", changelogs, err)
	}
	shortest := record.TombstonesForever
	for _, topic := range changelogs {
		retention, isKnown := client.TombstoneRetention(settings[topic])
		if !isKnown {
			retention = tombstoneRetention
		}
		shortest = min(shortest, retention)
	}
	return shortest, nil
}

// lostDeletions returns [deploy.History.LostDeletions].
func lostDeletions(ctx context.Context, c *client.Client, running *manifest.Manifest) (lost []manifest.Place, _ error) {
	isGone := func(changelog string) bool { return !slices.Contains(running.InternalTopics(), changelog) }
	for _, output := range running.Entries {
		retention, err := ReadTombstoneRetention(ctx, c, slices.DeleteFunc(slices.Collect(maps.Values(output.Changelogs)), isGone)...)
		if err != nil {
			return nil, err
		}
		if retention.MayHaveExpired(time.Since(time.Unix(output.EndedAt, 0))) {
			lost = append(lost, output.Place)
		}
	}
	return lost, nil
}

// lostTombstones returns [deploy.History.LostTombstones].
func lostTombstones(ctx context.Context, c *client.Client, running *manifest.Manifest, losses map[string]deploy.Loss) (lost []string, _ error) {
	for topic, loss := range losses {
		if !loss.Compacted || running.Previous == nil || running.Previous.Inputs[topic] == nil {
			continue
		}
		settings, err := c.TopicConfigs(ctx, topic)
		if err != nil {
			return nil, fmt.Errorf("check how long topic %s keeps its tombstones: %w", topic, err)
		}
		if retention, _ := client.TombstoneRetention(settings[topic]); retention.MayHaveExpired(time.Since(running.Previous.ReplacedAt)) {
			lost = append(lost, topic)
		}
	}
	return lost, nil
}
