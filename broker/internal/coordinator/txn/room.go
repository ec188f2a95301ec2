package txn

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Room limits the number of transactional IDs. The limit is per shard, so it doesn't change when a shard moves to
// another broker. The zero value imposes no limit.
type Room struct {
	// IDs returns how many ids one shard can hold.
	IDs func() int
	// Expired is called when some of a client's IDs are expired early. Refused is called when a client is denied a new
	// ID, and heaviest is then the client with the most IDs. Both run with the shard's lock held, and must not block.
	Expired func(client wire.Client, ids int)
	Refused func(client, heaviest wire.Client)
}

// weight returns how much a transactional ID counts toward the limit. Long IDs count more than once.
func weight(id string) int { return 1 + len(id)/256 }

// idle reports whether no transaction is open or being completed.
func (t *transaction) idle() bool { return t.state != Ongoing && !t.state.preparing() }

// makeRoom returns tombstones for the IDs that must be evicted before client can create a new transactional ID. It
// returns false if there is no room and nothing can be evicted.
//
// Some programs, such as Flink, use a new ID for every transaction and leave the old IDs to expire after a week. So
// when a client has used up its share, the shard evicts the heaviest client's longest-idle IDs. A client that floods
// the shard therefore only displaces its own IDs. An ID with an open transaction is never evicted.
func (s *Shard) makeRoom(client wire.Client, id string) (tombstones []coordinator.Record, ok bool) {
	room := &s.cfg.Room
	if room.IDs == nil || s.shares.Allows(client, weight(id), room.IDs()) {
		return nil, true
	}
	var idle []*transaction
	for _, t := range s.ids {
		if t.idle() && s.shares.Held(t.client) >= s.shares.Held(client) {
			idle = append(idle, t)
		}
	}
	if len(idle) == 0 {
		heaviest, _ := s.shares.Heaviest()
		room.Refused(client, heaviest)
		return nil, false
	}
	slices.SortFunc(idle, func(a, b *transaction) int {
		return cmp.Or(cmp.Compare(s.shares.Held(b.client), s.shares.Held(a.client)), cmp.Compare(a.updated, b.updated), cmp.Compare(a.id, b.id))
	})
	// The scan above is expensive, so evict many IDs at once.
	wanted := weight(id) + s.shares.Held(idle[0].client)/8
	for _, t := range idle {
		if wanted <= 0 || t.client != idle[0].client {
			break
		}
		wanted -= weight(t.id)
		tombstones = append(tombstones, coordinator.Record{Key: recordKey(t.id)})
	}
	room.Expired(idle[0].client, len(tombstones))
	return tombstones, true
}
