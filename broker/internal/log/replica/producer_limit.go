package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// producerCheck is the time between two calls of limitProducers.
	producerCheck = time.Second
	// maxExpiryPause is the longest interval between scans for expired producer IDs. Each scan visits every ID.
	maxExpiryPause = 5 * time.Minute
)

// ProducerLimit limits how many producer IDs a broker's logs track. The zero value means no limit.
type ProducerLimit struct {
	// Settings returns the maximum number of IDs, and how long an ID may be idle before it expires. An ID counts once for
	// each partition that it has written to. known is false until the broker has read its settings, and no ID expires
	// before then.
	Settings func() (ids int, expiration time.Duration, known bool)
	// Expired is called after a partition has evicted IDs early. idle is the shortest time that any of them had been
	// inactive.
	Expired func(topic string, partition int32, ids int, idle time.Duration)
}

// limitProducers removes expired producers. *expired is the time of the last scan for them.
//
// If there are still too many, it evicts the producers that have been idle longest. It evicts from the partitions
// with the most producers, so a flood of IDs on one partition doesn't affect the others. Followers do the same,
// because they keep the same state. Appends never wait for an eviction, and a new producer is never rejected.
//
// An evicted producer can keep writing, just as if producer.id.expiration.ms had elapsed. The partition merely can't
// recognize retries of batches from before the eviction.
func (m *Manager) limitProducers(expired *time.Time) {
	left, expiration, known := m.cfg.Producers.Settings()
	if !known {
		return
	}
	now := m.clock.Now()
	expire := now.Sub(*expired).Abs() >= min(expiration/10, maxExpiryPause)
	if expire {
		*expired = now
	}
	type usage struct {
		replica *Replica
		ids     int
	}
	m.mu.RLock()
	replicas := slices.Collect(maps.Values(m.replicas)) // not m.Each, which would sort the replicas every second
	m.mu.RUnlock()
	var all []usage
	total := 0
	for _, r := range replicas {
		if r.log != nil {
			if expire {
				r.log.ExpireProducers(now, expiration)
			}
			ids := r.log.ProducerCount()
			all = append(all, usage{r, ids})
			total += ids
		}
	}
	if total <= left {
		return
	}
	left -= left / 8 // evict an extra eighth, so that the next new producer doesn't trigger another eviction
	slices.SortFunc(all, func(a, b usage) int { return cmp.Compare(a.ids, b.ids) })
	for n, u := range all {
		keep := min(u.ids, left/(len(all)-n)) // an equal share of what the smaller partitions have left
		left -= keep
		if keep == u.ids {
			continue
		}
		if ids, newest := u.replica.log.ForgetProducers(u.ids - keep); ids > 0 {
			m.cfg.Producers.Expired(u.replica.name, u.replica.partition, ids, now.Sub(newest))
		}
	}
}
