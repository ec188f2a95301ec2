package reset

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// isResized reports whether an input determines how state is partitioned, and has gained partitions. Rereading such a topic
// would split a key between two tasks: one for its older records, and one for its newer records.
func (r *reset) isResized(topic *client.Topic, previous checkpoint.Commit) bool {
	hasFewerPartitions := func(s manifest.Store) bool {
		return slices.Contains(s.Sources, topic.Name) && s.Partitions > 0 && int(s.Partitions) < len(topic.Partitions)
	}
	needsRescale := slices.ContainsFunc(r.manifest.Stores, hasFewerPartitions)
	wasRescaled := previous.Checkpoint.Input.Split.From > 0
	// Added partitions do no harm to an entity's events, because a task also looks for a key's events in its previous partition.
	return (needsRescale || wasRescaled) && !r.manifest.ReadsEvents(topic.Name)
}

// checkEntitiesFit refuses a reset while an entity needs a rescale. Only a rescale can move the entity's timeouts and
// outcomes, and it needs the plan and the offsets, which the reset would delete.
func (r *reset) checkEntitiesFit(found map[string]*client.Topic) error {
	for _, t := range r.manifest.Topics {
		now := found[t.Topic]
		if now == nil || t.Role != manifest.Source || !r.hasCommands(t.Topic) || plantopic.RanWithOther(r.manifest, now.Name, now.ID) {
			continue
		}
		if count := int32(len(now.Partitions)); t.Partitions > 0 && count > t.Partitions {
			return fmt.Errorf("topic %s had %d partitions and has %d, and a reset can't move an entity's keys: first %s",
				t.Topic, t.Partitions, count, deploy.NewMorePartitions(r.manifest, t.Topic, t.Partitions, count).Rescale())
		}
	}
	return nil
}
