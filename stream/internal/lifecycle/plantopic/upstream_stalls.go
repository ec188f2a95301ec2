package plantopic

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

func upstreamStallsKey(app string) string { return app + "/upstream-stalls" }

// WriteUpstreamStalls replaces what a reader remembers about its stalled upstream apps. It does nothing without a plan topic.
func WriteUpstreamStalls(ctx context.Context, c *client.Client, reader string, stalls []progress.UpstreamStall, now time.Time) error {
	value, err := json.Marshal(stalls)
	if err != nil {
		return err
	}
	if found, err := c.Topics(ctx, plan.ManifestTopicName(reader)); err != nil || len(found) == 0 {
		return err
	}
	return Write(ctx, c, reader, upstreamStallsKey(reader), value, now)
}

// ReadUpstreamStalls returns the stalls from the last call of [WriteUpstreamStalls]. They may have ended since.
func ReadUpstreamStalls(ctx context.Context, c *client.Client, reader string) (stalls []progress.UpstreamStall, err error) {
	last, err := LastNote(ctx, c, reader, upstreamStallsKey(reader))
	if err != nil || last.Value == "" {
		return nil, err
	}
	if err := json.Unmarshal([]byte(last.Value), &stalls); err != nil {
		return nil, fmt.Errorf("decode the stalls of upstream apps in topic %s: %w", plan.ManifestTopicName(reader), err)
	}
	return stalls, nil
}
