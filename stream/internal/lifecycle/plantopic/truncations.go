package plantopic

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

// Truncations says, by topic, what a rebuild's inputs had lost when it began to read them. Retention goes on, but the rebuild
// fails if it misses a later record.
type Truncations map[string][]deploy.Truncation

// truncationsKey returns the key of a rebuild's [Truncations], or "" if it has no plan topic. A rebuild that starts over gets another key.
func truncationsKey(ctx context.Context, c *client.Client, rebuild string) (string, error) {
	incarnation, err := readIncarnation(ctx, c, rebuild)
	if err != nil || incarnation == "" {
		return "", err
	}
	return rebuild + "/truncations/" + incarnation, nil
}

// ReadTruncations returns nil if the rebuild with an app ID hasn't recorded its truncations.
func ReadTruncations(ctx context.Context, c *client.Client, rebuild string) (found Truncations, err error) {
	key, err := truncationsKey(ctx, c, rebuild)
	if key == "" {
		return nil, err
	}
	values, _, err := Values(ctx, c, rebuild, key, 0)
	if err != nil || len(values) == 0 {
		return nil, err
	}
	if err := json.Unmarshal(values[0], &found); err != nil {
		return nil, fmt.Errorf("invalid record with the key %q in the rebuild's plan topic: %w", key, err)
	}
	return found, nil
}

// WriteTruncations records truncations that were measured after the rebuild had committed an offset in each input partition.
func WriteTruncations(ctx context.Context, c *client.Client, rebuild string, found Truncations, now time.Time) error {
	key, err := truncationsKey(ctx, c, rebuild)
	if key == "" {
		return err
	}
	value, err := json.Marshal(found)
	if err != nil {
		return err
	}
	return Write(ctx, c, rebuild, key, value, now)
}
