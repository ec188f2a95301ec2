package plantopic

import (
	"context"
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

// ReadLosses returns what some input topics have lost, for [deploy.Description.Gaps]. It leaves out the topics that are
// complete or don't exist. The app's manifest tells whether a topic used to be compacted, and its commits tell whether a
// move to this cluster has left records behind.
func ReadLosses(ctx context.Context, c *client.Client, running *deploy.Manifest, inputs []string, commits deploy.Commits) (map[string]deploy.Loss, error) {
	losses := map[string]deploy.Loss{}
	if len(inputs) == 0 {
		return losses, nil
	}
	topics, err := c.Topics(ctx, inputs...)
	if err != nil {
		return nil, err
	}
	for name, topic := range topics {
		loss, err := readLoss(ctx, c, topic, commits)
		if err != nil {
			return nil, fmt.Errorf("check whether topic %s still has all of its records: %w", name, err)
		}
		loss.Compacted = loss.Compacted || running.WasCompacted(name, ManifestID(topic.ID))
		if loss != (deploy.Loss{}) {
			losses[name] = loss
		}
	}
	return losses, nil
}

func readLoss(ctx context.Context, c *client.Client, topic *client.Topic, commits deploy.Commits) (loss deploy.Loss, err error) {
	configs, err := c.TopicConfigs(ctx, topic.Name)
	if err != nil {
		return loss, err
	}
	policy := configs[topic.Name]["cleanup.policy"].Value
	loss.Compacted = strings.Contains(policy, "compact")
	if policy == "compact" { // every key keeps its latest record, wherever the log starts
		return loss, nil
	}
	starts, err := c.ListOffsets(ctx, topic.All(), client.EarliestOffset, false)
	if err != nil {
		return loss, err
	}
	for _, start := range starts {
		loss.Beginning = loss.Beginning || start > 0
	}
	for _, commit := range commits[topic.Name] {
		loss.Beginning = loss.Beginning || commit.Checkpoint.Provenance.Cut
	}
	return loss, nil
}
