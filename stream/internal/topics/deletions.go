package topics

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

// A compacted topic keeps the deletion of a key only for delete.retention.ms, which is one day by default. If an app is stopped for a weekend,
// compaction can remove both a row and its deletion before the app has read that. The row then stays in its tables for ever, and no offset is
// out of range. The app cannot know what was removed. But it reports the case if it was away for that long, and records behind its position are gone.

// shortAbsence is the time for which an app can be away without a check. That saves the requests at each restart and rebalance.
const shortAbsence = 10 * time.Minute

// checkDeletions reports if an input may have lost deletions since the last commit of a task. It cannot keep the task from starting.
func (m *Manager) checkDeletions(ctx context.Context, p client.Partition, offset int64, committed time.Time) {
	away := m.cfg.Now().Sub(committed)
	if away < shortAbsence {
		return
	}
	defer m.admit(ctx)()
	limited, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	gap, retention, err := m.firstGap(limited, p, offset, away)
	switch {
	case err != nil && ctx.Err() == nil:
		m.log.Info().Err(err).Stringer("partition", p).Msg("cannot check whether compaction has removed deletions from an input while the app was away")
	case gap >= 0:
		m.monitor.MissedDeletions(p.Topic, fmt.Errorf("the last commit of the app in %s was %v ago, the topic keeps deletions for %v, and compaction has removed records from offset %d on",
			p, away.Round(time.Minute), retention, gap))
	}
}

// firstGap returns the offset from which compaction can have removed deletions, or -1. It also returns how long the topic keeps them.
func (m *Manager) firstGap(ctx context.Context, p client.Partition, offset int64, away time.Duration) (int64, time.Duration, error) {
	end, err := m.client.ListOffset(ctx, p, client.LatestOffset)
	if err != nil || end <= offset {
		return -1, 0, err
	}
	configs, err := m.client.TopicConfigs(ctx, p.Topic)
	if err != nil || !strings.Contains(configs[p.Topic]["cleanup.policy"].Value, "compact") {
		return -1, 0, err
	}
	ms, err := strconv.ParseInt(configs[p.Topic]["delete.retention.ms"].Value, 10, 64)
	if err != nil || away.Milliseconds() <= ms {
		return -1, 0, err
	}
	topics, err := m.client.Topics(ctx, p.Topic)
	if t := topics[p.Topic]; err != nil || t == nil || int(p.Partition) >= len(t.Partitions) {
		return -1, 0, err
	}
	retention := time.Duration(ms) * time.Millisecond
	gap, err := m.client.FirstGap(ctx, client.Peek{Topic: topics[p.Topic], Partition: p.Partition, From: offset, To: end}, m.cfg.Now().Add(-retention))
	return gap, retention, err
}
