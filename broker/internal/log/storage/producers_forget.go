package storage

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// ProducerCount returns the number of producers whose state the log has.
func (l *Log) ProducerCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.producers.byID)
}

// ExpireProducers removes the producers that have not written for the time idle, but none with an open transaction.
func (l *Log) ExpireProducers(now time.Time, idle time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.producers.expire(now, idle)
}

// ForgetProducers removes the n producers that have been idle longest, but none with an open transaction. It returns how
// many it has removed, and when the last of them wrote.
func (l *Log) ForgetProducers(n int) (removed int, newest time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	idle := make([]*producer, 0, len(l.producers.byID))
	for _, p := range l.producers.byID {
		if p.txnStart < 0 {
			idle = append(idle, p)
		}
	}
	// Offsets give the order of the writes on every replica and after every restart. Times do not.
	slices.SortFunc(idle, func(a, b *producer) int { return cmp.Or(cmp.Compare(a.seenAt, b.seenAt), cmp.Compare(a.id, b.id)) })
	idle = idle[:min(n, len(idle))]
	for _, p := range idle {
		delete(l.producers.byID, p.id)
		newest = time.UnixMilli(p.seen)
	}
	l.producers.byID = maps.Collect(maps.All(l.producers.byID)) // a map keeps the memory of deleted entries
	return len(idle), newest
}
