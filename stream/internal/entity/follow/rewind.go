package follow

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
)

// landmark identifies a record. The zero value stands for the beginning of the topic.
type landmark struct {
	next      int64 // the offset after the record
	timestamp int64
	key       string
}

func landmarkOf(r *plan.Record) landmark { return landmark{r.Offset + 1, r.Timestamp, string(r.Key)} }

func isRewound(loss *catalog.Loss) bool {
	return loss != nil && (loss.Damage == catalog.Rewound || loss.Damage == catalog.Restored)
}

// explainRewind returns the [catalog.Loss] for a topic that has lost its newest records, unless the cluster doesn't answer.
func (t *Topic) explainRewind(ctx context.Context) error {
	cluster, err := t.Client.ClusterID(ctx)
	if err != nil {
		return err
	}
	if cluster != t.Cluster {
		return &catalog.Loss{Original: t.original, Damage: catalog.Restored}
	}
	return &catalog.Loss{Original: t.original, Damage: catalog.Rewound}
}

// checkEnd returns a [catalog.Loss] if the topic no longer has the newest records that this process has applied.
//
// The end offset alone can't tell. Suppose that we have applied 100 records, and the brokers are restored from a backup
// with 90. Once other processes have appended 10 more, the offset looks right again. A deposed leader can also report
// 90 for a moment although nothing is lost. So checkEnd compares the records themselves.
func (t *Topic) checkEnd(ctx context.Context) error {
	began := time.Now()
	t.mu.Lock()
	applied, verified := t.applied, t.verified
	t.mu.Unlock()
	end, err := t.Client.ListOffset(ctx, t.partition, client.LatestOffset)
	if err != nil {
		return err
	}
	if end < applied.next {
		return t.explainRewind(ctx)
	}
	if applied != verified || t.Loss() != nil { // an idle topic needs no fetch
		for _, mark := range []landmark{verified, applied} { // applied may already come from after the restore
			if isThere, err := t.stillHas(ctx, mark); err != nil {
				return err
			} else if !isThere {
				return t.explainRewind(ctx)
			}
		}
	}
	t.update(func() {
		t.verified = applied
		if t.next >= end {
			t.completeAt = began
		}
	})
	return nil
}

// stillHas reports whether a record is still at its offset. If compaction has emptied the offset, the previous result
// stands.
func (t *Topic) stillHas(ctx context.Context, mark landmark) (bool, error) {
	if mark == (landmark{}) {
		return true, nil
	}
	isThere := !isRewound(t.Loss())
	err := t.Client.ReadRange(ctx, t.partition, mark.next-1, mark.next, false, func(r *plan.Record) error {
		isThere = landmarkOf(r) == mark
		return nil
	})
	return isThere, err
}

// CompleteAt returns the last time at which this process is known to have had all of the topic's records.
func (t *Topic) CompleteAt() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.completeAt
}
