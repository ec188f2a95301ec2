package inspect

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// defaultReplicationTimeout keeps a broker that has just failed from holding up the caller.
const defaultReplicationTimeout = 3 * time.Second

// DefaultReplicationFactor asks a live broker how many replicas new topics get. The answer is unknown if the broker
// doesn't respond in time, or if the user isn't allowed to read the settings of brokers.
func DefaultReplicationFactor(ctx context.Context, c *client.Client) (factor int, known bool) {
	ctx, cancel := context.WithTimeout(ctx, defaultReplicationTimeout)
	defer cancel()
	brokers, err := c.Brokers(ctx)
	if err != nil {
		return 0, false
	}
	live := slices.IndexFunc(brokers, func(b client.BrokerInfo) bool { return !b.Fenced })
	if live < 0 {
		return 0, false
	}
	settings, err := c.Configs(ctx, client.BrokerResource(brokers[live].ID))
	if err != nil {
		return 0, false
	}
	for _, setting := range settings {
		if setting.Name == metadata.DefaultReplicationKey {
			factor, err := strconv.Atoi(setting.Value)
			return factor, err == nil
		}
	}
	return 0, false
}
