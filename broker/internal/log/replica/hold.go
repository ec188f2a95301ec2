package replica

import (
	"sync"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// A backup needs the log ends of all brokers at one instant (see package backup). So each broker notes its log ends,
// and then holds back later records until every other broker has done the same.
//
// Appends, syncs and replication all continue during the hold. The later records just aren't acknowledged or shown to
// consumers, so nothing can depend on them. To clients, a hold looks like one slow sync. Deletions of records aren't
// acknowledged either, because the backup has already noted where the log starts.

// Hold holds back the records that are appended from now on. It returns the offset of the first one.
func (p *Partition) Hold() (end int64) {
	p.holding = true
	p.heldAt = p.end
	return p.end
}

// Release ends the hold, and answers the producers that were only waiting for that.
func (p *Partition) Release(fx *Effects) {
	p.holding = false
	p.advance(fx)
	p.answerSynced(p.heldAt, fx)
}

// acknowledgeable returns the offset below which this replica's own log allows records to be acknowledged.
func (p *Partition) acknowledgeable() int64 {
	if p.holding {
		return min(p.synced, p.heldAt)
	}
	return p.synced
}

// Hold holds back new records in all partitions that this broker leads. It is safe for concurrent use.
type Hold struct {
	// Partitions is sorted by topic name and partition.
	Partitions []Held

	mu       sync.Mutex // held while the partitions are released
	released bool
}

// Held describes a partition at the beginning of a hold.
type Held struct {
	Topic       metadata.UUID
	Partition   int32
	LeaderEpoch int32
	End         int64
	Log         *storage.Log

	replica *Replica
}

// Hold begins a hold. It does no I/O. The caller must release the hold within milliseconds, and before the next one.
func (m *Manager) Hold() *Hold {
	h := &Hold{}
	m.Each(func(r *Replica) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.core.Role() == Leader {
			h.Partitions = append(h.Partitions,
				Held{Topic: r.topic, Partition: r.partition, LeaderEpoch: r.core.LeaderEpoch(), End: r.core.Hold(), Log: r.log, replica: r})
		}
	})
	return h
}

// Release ends the hold. It returns false if the hold had already ended. It waits for a concurrent call to finish, which
// could otherwise release a partition from the next hold.
func (h *Hold) Release() (wasHolding bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.released {
		return false
	}
	h.released = true
	for _, p := range h.Partitions {
		p.replica.step((*Partition).Release)
	}
	return true
}
