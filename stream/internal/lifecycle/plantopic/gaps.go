package plantopic

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

// longestRecordedGap keeps a stopping process from fetching a backlog only to learn that it has records.
const longestRecordedGap = 64

// Gap is a range of offsets that an app needn't commit, because it has no records or because the app starts after it.
type Gap struct {
	Partition client.Partition
	TopicID   [16]byte
	From, To  int64
}

func gapsKey(app string) string { return intentKey(app) + "/gaps" }

// GapsIn returns the gaps that [Inspect] has found in some topics.
func GapsIn(inspected *progress.Snapshot, topics []string) (gaps []Gap) {
	for _, topic := range topics {
		for i, p := range inspected.Topics[topic] {
			if p.Unread == progress.OnlyMarkers {
				gaps = append(gaps, Gap{client.Partition{Topic: topic, Partition: int32(i)}, inspected.IDs[topic], p.Committed, p.End})
			}
		}
	}
	return gaps
}

// RecordGaps stores the gaps after a stopping app's committed offsets in some topics, see [Life.Gaps]. The apps downstream may see the
// offsets of those topics, but not their records, so they would otherwise take a last transaction marker for unprocessed input.
func RecordGaps(ctx context.Context, c *client.Client, app string, topics []string, now func() time.Time) error {
	s, err := ReadSnapshot(ctx, c, app, Query{Ends: topics, Lag: topics, SkipOffline: true}, now)
	if err != nil {
		return err
	}
	s = s.Edit(topics, func(_ string, _ int, p *progress.Partition) {
		p.End = p.Stable // an open transaction would block the read
		if p.End-p.Committed > longestRecordedGap {
			p.End = p.Committed
		}
	})
	var gaps []Gap
	var inspectErr error
	for _, topic := range topics { // an inspection ends at the first record
		inspected, err := Inspect(ctx, c, s, topic)
		inspectErr = errors.Join(inspectErr, err)
		gaps = append(gaps, GapsIn(inspected, []string{topic})...)
	}
	if len(gaps) == 0 {
		return inspectErr
	}
	value, err := json.Marshal(gaps)
	if err != nil {
		return err
	}
	return errors.Join(inspectErr, Write(ctx, c, app, gapsKey(app), value, now()))
}

// decodeGaps returns nil for a tombstone or a damaged value. The offsets then count as records, which is safe.
func decodeGaps(value []byte) (gaps []Gap) {
	if json.Unmarshal(value, &gaps) != nil {
		return nil
	}
	return gaps
}
