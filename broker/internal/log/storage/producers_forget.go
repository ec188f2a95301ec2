package storage

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// ProducerCount returns the number of producers that the log is tracking.
func (l *Log) ProducerCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.producers.byID)
}

// ExpireProducers removes the producers that have been idle for the given duration, unless they have an open
// transaction.
func (l *Log) ExpireProducers(now time.Time, idle time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.producers.expire(now, idle)
}

// ForgetProducers evicts the n producers that have been idle longest, skipping any with an open transaction. It
// returns how many it evicted, and the time of the most recent write among them.
func (l *Log) ForgetProducers(n int) (removed int, newest time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	idle := make([]*producer, 0, len(l.producers.byID))
	for _, p := range l.producers.byID {
		if p.txnStart < 0 {
			idle = append(idle, p)
		}
	}
	// Sort by offset rather than time, because offsets are the same on every replica and across restarts.
	slices.SortFunc(idle, func(a, b *producer) int { return cmp.Or(cmp.Compare(a.seenAt, b.seenAt), cmp.Compare(a.id, b.id)) })
	idle = idle[:min(n, len(idle))]
	for _, p := range idle {
		delete(l.producers.byID, p.id)
		newest = time.UnixMilli(p.seen)
	}
	l.producers.byID = maps.Collect(maps.All(l.producers.byID)) // copy the map, because deleting entries doesn't free their memory
	return len(idle), newest
}
