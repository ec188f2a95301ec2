package join

import (
	"encoding/binary"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// buckets describes how a stream-stream join divides time into buckets, with one row per key and bucket.
//
// The ideal bucket length depends on the join window and grace period, which a deploy can change. However, a record
// can only be found if its row starts in the record's bucket. Merging whole buckets preserves this property, so the
// store records the length in use, and later versions of the program choose a multiple of it.
type buckets struct {
	// bucket is the bucket length in use. stored is the length recorded in the store, or 0. span is how long a record
	// stays available to join partners.
	bucket, stored, span int64
	// firstKept is the earliest start that hadn't expired when the store was opened, and lastRow is the start of its last row.
	firstKept, lastRow int64
}

// earliestRow returns a lower bound for the start of a record's row. It matters only in a bucket that has just been merged,
// which can begin in the expired past, and already has rows that must come first.
func (b *buckets) earliestRow(timestamp int64) int64 {
	if b.lastRow <= timestamp {
		return max(b.lastRow, min(b.firstKept, timestamp))
	}
	return min(b.firstKept, timestamp)
}

var bucketKey = statekey.WindowKey(nil, stores.ClockRowStart, []byte{'b'})

// openBuckets chooses a bucket length that is compatible with the store, and opens the clock.
func (b *buckets) openBuckets(cache *stores.WindowCache) error {
	row, found, err := cache.Store.Get(nil, bucketKey)
	if err != nil {
		return cache.Broken(err)
	}
	if found && len(row) == 8 {
		b.stored = max(1, int64(binary.BigEndian.Uint64(row)))
		b.bucket = max(1, b.bucket/b.stored) * b.stored
		cache.Clock.Retention = b.span + b.bucket
		cache.Clock.Step = b.bucket
	}
	return cache.Clock.Open() // rows may expire only at a flush, when a rebuild's bounds are known
}

// flushBuckets stores the bucket length and the join's clock, and deletes the buckets that have expired.
func (b *buckets) flushBuckets(cache *stores.WindowCache) error {
	if b.stored != b.bucket && len(cache.Pages) > 0 {
		b.stored = b.bucket
		if err := cache.Store.Put(bucketKey, binary.BigEndian.AppendUint64(nil, uint64(b.bucket)), 0); err != nil {
			return cache.Broken(err)
		}
	}
	return run.InOrder(cache.Clock.Flush, cache.Clock.DeleteExpired)
}
