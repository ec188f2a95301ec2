package join

import (
	"encoding/binary"

	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// buckets describes how a join of streams divides time into rows.
//
// The best length of a bucket depends on the windows and the grace, which a deploy can change. But a record is found only if its row
// begins in its own bucket. That stays true if several buckets become one. So the store has a row with the length that it uses, and a
// later program takes the multiple of that which suits it best.
type buckets struct {
	// bucket is the length of one, and stored that in the row, or 0. span is how long a record is kept for partners.
	bucket, stored, span int64
}

var bucketKey = statekey.WindowKey(nil, stores.ClockRowStart, []byte{'b'})

// openBuckets settles the length, and opens the clock.
func (b *buckets) openBuckets(cache *stores.WindowCache) error {
	row, found, err := cache.Store.Get(nil, bucketKey)
	if err != nil {
		return cache.Broken(err)
	}
	if found && len(row) == 8 {
		b.stored = max(1, int64(binary.BigEndian.Uint64(row)))
		b.bucket = max(1, b.bucket/b.stored) * b.stored
		cache.Keep(b.span+b.bucket, b.bucket)
	}
	return cache.OpenClock()
}

// flushBuckets writes the length and the clock, and deletes the buckets that have expired.
func (b *buckets) flushBuckets(cache *stores.WindowCache) error {
	if b.stored != b.bucket && len(cache.Pages) > 0 {
		b.stored = b.bucket
		if err := cache.Store.Put(bucketKey, binary.BigEndian.AppendUint64(nil, uint64(b.bucket)), 0); err != nil {
			return cache.Broken(err)
		}
	}
	return run.InOrder(cache.Clock.Flush, cache.Expire)
}
