package startup

import (
	"context"
	"fmt"
	"slices"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

// unreadUpdates returns a refusal for each compacted topic whose current rows a rebuild needs, but may not find before
// the app's offsets. See [deploy.Rebuild.LoadToEnd]. It gives a running app a few seconds to catch up. pending may be nil.
func (c *Checker) unreadUpdates(ctx context.Context, pending *deploy.Rebuild) (refusals []deploy.Difference, err error) {
	if pending == nil {
		return nil, nil
	}
	for _, topic := range pending.LoadFirst {
		if slices.Contains(slices.Concat(pending.LoadToEnd, pending.Seeds.Resumed, pending.NewInputs), topic) {
			continue
		}
		ends, err := c.backlog.StableEnds(ctx, topic)
		if err != nil {
			return nil, fmt.Errorf("look for unread updates in topic %s: %w", topic, err)
		}
		if !c.backlog.AwaitRead(ctx, ends, caughtUpWithin+c.cfg.CommitInterval) {
			refusals = append(refusals, deploy.Difference{
				Class: deploy.Incompatible, Operator: c.topics.Plan().Input(topic).Operator,
				What: fmt.Sprintf("the app has unread updates in topic %s, and compaction may have removed the rows that they replace", topic),
				Choices: []deploy.Choice{
					deploy.Manual("let the previous version catch up, and keep it running if updates keep arriving").To("deploy at once", deploy.KeepsData),
					deploy.Manual("change the table in one deploy, and add FromRetained in the next").To("do without that version", deploy.KeepsData),
				},
			})
		}
	}
	return refusals, ctx.Err()
}
