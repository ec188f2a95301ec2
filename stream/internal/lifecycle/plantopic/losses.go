package plantopic

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// ReadLosses returns what some input topics have lost, for [deploy.Gaps]. It leaves out the topics that are
// complete or don't exist. The app's manifest tells whether a topic used to be compacted, and its commits tell whether a
// move to this cluster has left records behind.
func ReadLosses(ctx context.Context, c *client.Client, running *manifest.Manifest, inputs []string, commits deploy.Commits) (map[string]deploy.Loss, error) {
	losses := map[string]deploy.Loss{}
	topics, err := c.FindTopics(ctx, inputs)
	if err != nil {
		return nil, err
	}
	starts, err := ListOffsets(ctx, c, inputs, client.EarliestOffset)
	if err != nil {
		return nil, err
	}
	for name, topic := range topics {
		configs, err := c.TopicConfigs(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("check whether topic %s still has all of its records: %w", name, err)
		}
		policy := configs[name]["cleanup.policy"].Value
		loss := deploy.Loss{Compacted: strings.Contains(policy, "compact") || running.WasCompacted(name, ManifestID(topic.ID))}
		if policy != "compact" { // otherwise every key keeps its latest record, wherever the log starts
			wasLeftBehind := slices.ContainsFunc(commits[name], func(c checkpoint.Commit) bool { return c.Checkpoint.Provenance.Cut })
			loss.Beginning = wasLeftBehind || slices.ContainsFunc(starts[name], func(start int64) bool { return start > 0 })
		}
		if loss != (deploy.Loss{}) {
			losses[name] = loss
		}
	}
	return losses, nil
}
