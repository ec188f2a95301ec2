package plantopic

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// RedrivenKey returns the key of the note that says how far a dead-letter topic has been redriven. The note is a
// [Beginning], with the offset of each partition's first waiting letter.
func RedrivenKey(app, topic string) string { return app + "/redriven/" + topic }

// ReadRedriven returns an app's redrive progress, by dead-letter topic.
func ReadRedriven(ctx context.Context, c *client.Client, app string) (map[string]string, error) {
	if found, err := c.Topics(ctx, plan.ManifestTopicName(app)); err != nil || len(found) == 0 {
		return nil, err
	}
	notes := map[string]string{}
	planTopic := client.Partition{Topic: plan.ManifestTopicName(app)}
	err := c.ReadCommitted(ctx, planTopic, 0, client.LatestOffset, collectNotes(RedrivenKey(app, ""), notes))
	maps.DeleteFunc(notes, func(_, note string) bool { return note == "" }) // tombstones
	return notes, err
}

// RedrivenTopics returns the dead-letter topics that have redrive progress. Unlike [ReadRedriven], it doesn't wait for open
// transactions, so a command can call it before it has fenced an interrupted one.
func RedrivenTopics(ctx context.Context, c *client.Client, app string) ([]string, error) {
	notes, err := ReadNotes(ctx, c, app, RedrivenKey(app, ""))
	maps.DeleteFunc(notes, func(_, note string) bool { return note == "" }) // tombstones
	return slices.Collect(maps.Keys(notes)), err
}

// DecodeRedriven returns the offsets in a note under [RedrivenKey]. They are all 0 if the note is "", or concerns an
// earlier topic of the same name.
func DecodeRedriven(note, topic string, topicID [16]byte, partitions int) ([]int64, error) {
	offsets := make([]int64, partitions)
	if note == "" {
		return offsets, nil
	}
	var progress Beginning
	if err := json.Unmarshal([]byte(note), &progress); err != nil {
		return nil, fmt.Errorf("the stored progress of redrives from topic %s is damaged: %w", topic, err)
	}
	if progress.ID == TopicID(topicID) {
		copy(offsets, progress.Offsets)
	}
	return offsets, nil
}
