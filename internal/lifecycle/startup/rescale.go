package startup

import (
	"context"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/topics"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
)

// explainLayout adds a cause and a remedy to an error about topics that no longer fit the plan, if it can tell what
// has changed since the last run.
func (c *Checker) explainLayout(ctx context.Context, wrong error) error {
	h, err := plantopic.ReadHistory(ctx, c.client, c.app)
	if err == nil && h.IsHeld() {
		return h.Unfinished.Refusal()
	}
	old := h.Manifest
	if err != nil || old == nil {
		return wrong
	}
	found, err := c.client.Topics(ctx, c.topics.Names()...)
	if err != nil {
		return wrong
	}
	for _, t := range old.Topics {
		hasState := slices.ContainsFunc(old.Stores, func(s deploy.ManifestStore) bool { return slices.Contains(s.Sources, t.Topic) })
		if now := found[t.Topic]; hasState && now != nil && t.Partitions > 0 && int32(len(now.Partitions)) > t.Partitions {
			return fmt.Errorf("%w; topic %q had %d partitions and has %d: %w: %s", wrong, t.Topic, t.Partitions, len(now.Partitions),
				topics.ErrPartitionsAdded, old.MorePartitions(t.Topic, t.Partitions, int32(len(now.Partitions))).Afterwards())
		}
	}
	return wrong
}
