package join

import "github.com/leatlog/leat/topology/internal/run/stores"

// rowLeases decides how long a stream join caches a row that it has written to the store.
//
// A cached record is in memory three times: decoded, encoded, and in the store. That pays off for a busy key, whose
// records are joined again and again. But an order usually meets its payment once, and then only waits for the window
// to end. So each use gives a row a short lease, and the join releases the row when the lease has run out. A lookup that
// finds many partners in a row gives it a long lease, because a reload would have to decode all of them.
//
// Leases are measured in bytes of input, so the cache's size doesn't depend on the input rate. They can't change a result,
// provided that the serde returns each value as it was.
type rowLeases struct {
	// inputBytes is the total size of the records that the join has received since it was opened.
	inputBytes int64
	// leastCached is the cache's smallest size since rows were last released. flushRows measures growth from this size.
	leastCached int
}

const (
	// leasesPerCache is the ratio between the cache's limit and a short lease.
	leasesPerCache = 256
	// manyPartners is how many partners a lookup must find in a row to give that row a long lease. Without long leases, a
	// join with six records per key and stream takes 50% more CPU time.
	manyPartners = 3
)

// renewLease extends a row's time in the cache after a use. partners is the number of partners that the join found in
// the row.
func (j *streamJoiner[K, A, B, R]) renewLease(rows *joinRows[A, B], partners int) {
	lease := int64(j.cache.Limit)
	if partners < manyPartners {
		lease /= leasesPerCache
	}
	rows.leasedUntil = max(rows.leasedUntil, j.leases.inputBytes+lease)
}

// flushRows writes the changed rows, and releases the rows whose lease has run out. A release visits all cached rows,
// so it waits until the cache has grown by an eighth.
func (j *streamJoiner[K, A, B, R]) flushRows() error {
	if err := j.cache.FlushEntries(nil); err != nil {
		return err
	}
	least := min(j.leases.leastCached, j.cache.Bytes)
	if j.cache.Bytes > least+least/8 {
		j.cache.Release(func(e *stores.Entry) bool {
			rows := j.cell(e).Value
			return rows == nil || rows.leasedUntil <= j.leases.inputBytes
		})
		least = j.cache.Bytes
	}
	j.leases.leastCached = least
	return nil
}

// relieve makes room in a full cache. It flushes early and evicts entries, the oldest ones first.
func (j *streamJoiner[K, A, B, R]) relieve() error {
	if err := j.flushRows(); err != nil {
		return err
	}
	j.cache.Evict(j.cache.Pages...)
	j.leases.leastCached = min(j.leases.leastCached, j.cache.Bytes)
	return nil
}
