package positions

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

// A compacted topic keeps tombstones only for delete.retention.ms, which is one day by default. If an app is stopped
// for a weekend, compaction can remove a tombstone before the app has read it. The deleted row then stays in the
// app's tables forever, and no out-of-range error reveals the loss. The app can't know what was removed. It reports a
// problem if it was stopped for that long and records after its committed offset are gone.

// shortAbsence is the downtime below which the check is skipped, to avoid extra requests at every restart and
// rebalance.
const shortAbsence = 10 * time.Minute

// deletionsTimeout limits how long the check can delay a task.
const deletionsTimeout = 15 * time.Second

// checkDeletions reports a problem if an input may have lost tombstones since a task's last commit. It never prevents
// the task from starting.
func (f *Finder) checkDeletions(ctx context.Context, p client.Partition, offset int64, committed time.Time) {
	away := f.cfg.Now().Sub(committed)
	if away < shortAbsence {
		return
	}
	defer f.admit(ctx)()
	limited, cancel := context.WithTimeout(ctx, deletionsTimeout)
	defer cancel()
	gap, retention, err := f.firstGap(limited, p, offset, away)
	switch {
	case err != nil && ctx.Err() == nil:
		f.cfg.Monitor.Log.Info().Err(err).Stringer("partition", p).Msg("cannot check whether compaction has removed deletions from an input while the app was away")
	case gap >= 0:
		f.cfg.Monitor.MissedDeletions(p.Topic, fmt.Errorf("the last commit of the app in %s was %v ago, the topic keeps deletions for %v, and compaction has removed records from offset %d on",
			p, away.Round(time.Minute), retention, gap))
	}
}

// firstGap returns the offset from which compaction can have removed deletions, or -1. It also returns how long the topic keeps them.
func (f *Finder) firstGap(ctx context.Context, p client.Partition, offset int64, away time.Duration) (int64, record.TombstoneRetention, error) {
	end, err := f.cfg.Client.ListOffset(ctx, p, client.LatestOffset)
	if err != nil || end <= offset {
		return -1, 0, err
	}
	configs, err := f.cfg.Client.TopicConfigs(ctx, p.Topic)
	if err != nil || !strings.Contains(configs[p.Topic]["cleanup.policy"].Value, "compact") {
		return -1, 0, err
	}
	retention, _ := client.TombstoneRetention(configs[p.Topic])
	if !retention.MayHaveExpired(away) {
		return -1, 0, nil
	}
	topics, err := f.cfg.Client.Topics(ctx, p.Topic)
	if err != nil || !topics[p.Topic].Has(p.Partition) {
		return -1, 0, err
	}
	expiredUntil := f.cfg.Now().Add(-time.Duration(retention) * time.Millisecond)
	gap, err := f.cfg.Client.FirstGap(ctx, client.Peek{Topic: topics[p.Topic], Partition: p.Partition, From: offset, To: end}, expiredUntil)
	return gap, retention, err
}
