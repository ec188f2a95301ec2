package startup

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/rebuild"
)

// unreadUpdates returns a refusal for each compacted topic whose current rows a rebuild needs, but may not find before
// the app's offsets. See [deploy.Rebuild.LoadToEnd]. It gives a running app a few seconds to catch up. pending may be nil.
func (c *Checker) unreadUpdates(ctx context.Context, pending *deploy.Rebuild) (refusals []deploy.Difference, err error) {
	if pending == nil {
		return nil, nil
	}
	for _, topic := range pending.LoadFirst {
		if slices.Contains(slices.Concat(pending.LoadToEnd, pending.Seeds.Resumed, pending.NewInputs, pending.ChangelogTopics()), topic) {
			continue
		}
		isRead, err := c.awaitRead(ctx, topic)
		if err != nil {
			return nil, fmt.Errorf("look for unread updates in topic %s: %w", topic, err)
		}
		if !isRead {
			refusals = append(refusals, deploy.Refusal(c.Topics.Plan().Input(topic).Operator,
				fmt.Sprintf("the app has unread updates in topic %s, and compaction may have removed the rows that they replace", topic),
				deploy.Manual("let the previous version catch up, and keep it running if updates keep arriving").To("deploy at once", deploy.KeepsData),
				deploy.Manual("change the table in one deploy, and add FromRetained in the next").To("do without that version", deploy.KeepsData),
			))
		}
	}
	return refusals, ctx.Err()
}

// awaitRead reports whether the app soon reads all records that a topic has now, apart from those that it can't read.
func (c *Checker) awaitRead(ctx context.Context, topic string) (bool, error) {
	starts, ends, err := c.Client.Bounds(ctx, c.Topics.PartitionsOf(topic), true)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, caughtUpWithin+c.CommitInterval)
	defer cancel()
	for range pause.Every(ctx, rebuild.PollInterval) {
		committed, _ := plantopic.ReadOffsets(ctx, c.Client, c.App) // after a failure, the next attempt decides
		maps.DeleteFunc(ends, func(p client.Partition, end int64) bool {
			return max(starts[p], committed[p].FirstUnread()) >= end || committed[p].Checkpoint.Input.Postponed == checkpoint.UntilNextProgram
		})
		if len(ends) == 0 {
			return true, nil
		}
	}
	return false, nil
}
