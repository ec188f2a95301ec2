package startup

import (
	"context"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/topics"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
)

func errRescaling(m *deploy.Manifest) error {
	return fmt.Errorf("a rescale of the app is not complete: wait for it, or run the program with --rescale %d again", m.Rescaling)
}

// explainLayout adds a cause and a remedy to an error about topics that no longer fit the plan, if it can tell what
// has changed since the last run.
func (c *Checker) explainLayout(ctx context.Context, wrong error) error {
	if h, err := plantopic.ReadHistory(ctx, c.client, c.app); err == nil && !h.Copied && h.Mark.Refusal(c.app) != nil {
		return h.Mark.Refusal(c.app)
	}
	old, err := plantopic.ReadManifest(ctx, c.client, c.app)
	if err != nil || old == nil {
		return wrong
	}
	if old.Rescaling != 0 {
		return errRescaling(old)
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
