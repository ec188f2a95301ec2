package client

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
)

// FirstGap returns the offset at which compaction first removed records, or -1 if none were removed. It scans from
// p.From to p.To, and stops early at a batch with a timestamp after until.
//
// Gaps between record offsets prove nothing, because transaction markers and aborted records also leave gaps. So
// FirstGap reads every batch header.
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
