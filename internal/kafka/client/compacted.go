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
			case wasCompacted(b, p.From):
				return p.From, nil
			case b.MaxTimestamp() > until.UnixMilli():
				return -1, nil
			}
			p.From = max(p.From, lastOffset(b)+1)
		}
	}
	return -1, nil
}

// FirstGap is like [Client.FirstGap], for the batches that haven't been decoded yet.
func (f *Fetched) FirstGap() (offset int64, found bool) {
	offset = f.from
	for raw := f.raw; len(raw) > 0; {
		var b record.Batch
		b, raw, _ = split(raw) // wholeBatches has checked it
		if !isOld(b) && wasCompacted(b, offset) {
			return offset, true
		}
		offset = max(offset, lastOffset(b)+1)
	}
	return 0, false
}

// wasCompacted reports whether records are missing from a batch, or between an offset and that batch.
func wasCompacted(b record.Batch, from int64) bool {
	return b.BaseOffset() > from || int64(b.Count()) <= int64(b.LastOffsetDelta())
}
