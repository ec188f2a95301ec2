package plantopic

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// FeedHead begins a feed's stored position. On its own, it says that the source has yet to read anything.
type FeedHead struct {
	Format int `json:"format"`
	// App distinguishes source "eu-orders" of app "shop" from source "orders" of app "shop-eu", whose topics have the
	// same names.
	App string `json:"app"`
}

// NewFeedHead returns the head that this release writes.
func NewFeedHead(app string) FeedHead { return FeedHead{Format: 1, App: app} }

// FeedFormats is the part of a feed's stored position that deploys need.
type FeedFormats struct {
	// Formats describes the records that the feed's topic may have.
	Formats []manifest.FeedFormat `json:"formats,omitempty"`
}

// readFeedFormats sets [manifest.Topic.Formats] for each of a program's feeds.
func readFeedFormats(ctx context.Context, c *client.Client, program *manifest.Manifest) (err error) {
	for i, input := range program.Topics {
		if input.Feed == "" {
			continue
		}
		program.Topics[i].Formats, err = lastFormats(ctx, c, program.App, input.Feed)
		if err != nil {
			return fmt.Errorf("read the position of source %q: %w", input.Feed, err)
		}
	}
	return nil
}

// lastFormats returns the formats in a feed's latest position, even if it is uncommitted. Reading only committed
// records would wait for a crashed process's open transaction, which isn't aborted until the new process runs.
func lastFormats(ctx context.Context, c *client.Client, app, feed string) ([]manifest.FeedFormat, error) {
	p := client.Partition{Topic: plan.PositionTopic(app, feed)}
	if topics, err := c.Topics(ctx, p.Topic); err != nil || len(topics) == 0 {
		return nil, err
	}
	end, err := c.ListOffset(ctx, p, client.LatestOffset)
	var last FeedFormats
	found := false
	for span := int64(2); err == nil && end > 0 && !found; span *= 8 {
		from := max(0, end-span)
		err = c.ReadRange(ctx, p, from, end, false, func(r *plan.Record) error {
			var position FeedFormats
			// Ignore a damaged position. The source will report it, along with the remedy.
			if string(r.Key) == feed && json.Unmarshal(r.Value, &position) == nil {
				last = position
				found = true
			}
			return nil
		})
		end = from
	}
	return last.Formats, err
}
