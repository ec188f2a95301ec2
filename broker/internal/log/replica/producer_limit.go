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
	// maxExpiryPause is the longest time between two searches for expired ids. Each looks at all ids.
	maxExpiryPause = 5 * time.Minute
)

// ProducerLimit limits the producer ids that the logs of a broker remember. The zero value means no limit.
type ProducerLimit struct {
	// Settings returns the limit, and the time without a write after which an id expires. An id counts once for each
	// partition that it has written to. No id expires until known is true: the broker has not read its settings yet.
	Settings func() (ids int, expiration time.Duration, known bool)
	// Expired is called after a partition has forgotten ids early. Each of them had not written for at least idle.
	Expired func(topic string, partition int32, ids int, idle time.Duration)
}

// limitProducers removes expired producers. expired is when it last looked for them.
//
// It also lets the longest idle producers expire early if there are too many. It takes them from the partitions
// that have the most, so a flood of ids does not affect other partitions. Followers do the same, because they keep the
// same state. Appends never wait for this, and a new producer is never refused.
//
// A partition that has forgotten a producer accepts its next batch, as after producer.id.expiration.ms. It only fails to
// recognize a retry of a batch from before that.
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
	replicas := slices.Collect(maps.Values(m.replicas)) // Each would sort them every second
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
	left -= left / 8 // so that the next new producer does not cause another round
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
