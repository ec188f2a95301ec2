package plantopic

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

// lostTombstones returns [deploy.History.LostTombstones]. previous may be nil.
func lostTombstones(ctx context.Context, c *client.Client, previous *deploy.PreviousProgram, losses map[string]deploy.Loss) (topics []string, err error) {
	if previous == nil {
		return nil, nil
	}
	for topic := range previous.Inputs {
		if !losses[topic].Compacted {
			continue
		}
		configs, err := c.TopicConfigs(ctx, topic)
		if err != nil {
			return nil, fmt.Errorf("check how long topic %s keeps its tombstones: %w", topic, err)
		}
		retentionMS, err := strconv.ParseInt(configs[topic]["delete.retention.ms"].Value, 10, 64)
		if isUnknown := err != nil; isUnknown || time.Since(previous.ReplacedAt).Milliseconds() >= retentionMS {
			topics = append(topics, topic)
		}
	}
	return topics, nil
}
