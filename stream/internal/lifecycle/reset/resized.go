package reset

import (
	"context"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/topics"
)

// findResized marks the inputs that determine how state is partitioned and that appear to hold records from before
// partitions were added. Rereading such a topic would split a key between two tasks: one for its older records, and
// one for its newer records.
func (r *reset) findResized(ctx context.Context, found map[string]*client.Topic) error {
	resized := map[string]bool{}
	for _, in := range r.report.Inputs {
		partitions := int32(len(found[in.Topic].Partitions))
		if in.Partition > 0 || partitions == 1 || len(in.Feeds) == 0 || r.manifest == nil ||
			!slices.ContainsFunc(r.manifest.Stores, func(s deploy.ManifestStore) bool { return slices.Contains(s.Sources, in.Topic) }) {
			continue
		}
		oldest, err := topics.OldestKeys(ctx, r.cfg.Client, in.Topic, partitions, func(p client.Partition) int64 { return r.offsets[p].Offset })
		if err != nil && ctx.Err() != nil { // other errors are ignored, because a reset may be the way to skip unreadable input
			return err
		}
		resized[in.Topic] = oldest.MayBeResized()
	}
	for i := range r.report.Inputs {
		in := &r.report.Inputs[i]
		in.Resized = (in.Resized || resized[in.Topic]) && !r.hasEvents(in.Topic)
	}
	return nil
}

// hasEvents reports whether topic holds an entity's events. Added partitions do no harm to such a topic, because a
// task also looks for a key's events in the key's previous partition.
func (r *reset) hasEvents(topic string) bool {
	return r.manifest != nil && r.manifest.ReadsEvents(topic)
}

// checkEntitiesFit refuses a reset while an entity needs a rescale. Only a rescale can move the entity's timeouts and
// outcomes, and it needs the plan and the offsets, which the reset would delete.
func (r *reset) checkEntitiesFit(found map[string]*client.Topic) error {
	if r.manifest == nil {
		return nil
	}
	for _, t := range r.manifest.Topics {
		now := found[t.Topic]
		if now == nil || t.Role != "source" || !r.hasCommands(t.Topic) || r.ranWithOtherTopic(now) {
			continue
		}
		if count := int32(len(now.Partitions)); t.Partitions > 0 && count > t.Partitions {
			return fmt.Errorf("topic %s had %d partitions and has %d, and a reset can't move an entity's keys: first %s",
				t.Topic, t.Partitions, count, r.manifest.MorePartitions(t.Topic, t.Partitions, count).Rescale())
		}
	}
	return nil
}
