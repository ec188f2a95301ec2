package client

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
)

// FirstGap returns the first offset from which compaction has removed records, or -1 if it has not. It begins at p.From, and ends at p.To or at the
// first batch with a timestamp after until.
//
// A consumer cannot tell that from the offsets of its records, because the markers of transactions and aborted records also leave gaps. So this reads
// the headers of all batches.
func (c *Client) FirstGap(ctx context.Context, p Peek, until time.Time) (int64, error) {
	for p.Uncommitted = true; p.From < p.To; {
		rp, err := c.fetchOnce(ctx, p)
		if err != nil {
			return -1, err
		}
		raw, _, err := wholeBatches(rp.RecordBatches, p.From, rp.HighWatermark)
		if len(raw) == 0 {
			return -1, err
		}
		for len(raw) > 0 {
			var b record.Batch
			switch b, raw, _ = split(raw); { // wholeBatches has checked it
			case isOld(b):
			case b.BaseOffset() > p.From, int64(b.Count()) <= int64(b.LastOffsetDelta()):
				return p.From, nil
			case b.MaxTimestamp() > until.UnixMilli():
				return -1, nil
			}
			p.From = max(p.From, lastOffset(b)+1)
		}
	}
	return -1, nil
}
