package topics

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
)

// freshUpdate is how long we expect compaction to keep a row after its replacement was written. Without this allowance,
// no deploy would get past a table that changes all the time.
const freshUpdate = time.Minute

// unreadUpdates returns a refusal for each compacted topic whose current rows a rebuild needs, but may not find before
// the app's offsets. See [deploy.Rebuild.LoadToEnd]. pending may be nil.
func (m *Manager) unreadUpdates(ctx context.Context, pending *deploy.Rebuild) (refusals []deploy.Difference, err error) {
	if pending == nil {
		return nil, nil
	}
	for _, topic := range pending.LoadFirst {
		if slices.Contains(pending.LoadToEnd, topic) {
			continue
		}
		lags, err := m.hasUnreadBefore(ctx, topic, m.cfg.Now().Add(-freshUpdate))
		if err != nil {
			return nil, fmt.Errorf("look for unread updates in topic %s: %w", topic, err)
		}
		if lags {
			refusals = append(refusals, deploy.Difference{
				Class: deploy.Incompatible, Operator: m.plan.Input(topic).Operator,
				What: fmt.Sprintf("the app has unread updates in topic %s, and compaction may have removed the rows that they replace", topic),
				Do:   "let the previous version run until it has caught up",
			})
		}
	}
	return refusals, nil
}

// hasUnreadBefore reports whether the next record in any of an input's partitions has a Kafka timestamp before a time.
func (m *Manager) hasUnreadBefore(ctx context.Context, topic string, before time.Time) (found bool, err error) {
	ends, err := m.client.ListOffsets(ctx, m.partitionsOf(topic), client.LatestOffset, true)
	if err != nil {
		return false, err
	}
	committed, err := plantopic.ReadOffsets(ctx, m.client, m.app)
	if err != nil {
		return false, err
	}
	for p, end := range ends {
		err := m.client.ReadRange(ctx, p, firstUnread(committed[p]), end, true, func(r *plan.Record) error {
			found = r.Timestamp < before.UnixMilli()
			return io.EOF
		})
		if found || err != nil {
			return found, err
		}
	}
	return false, nil
}
