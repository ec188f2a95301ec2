package txn

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Room limits the number of transactional ids. Each shard decides alone, so it does not matter which broker has it.
// The zero value means no limit.
type Room struct {
	// IDs returns how many ids one shard can hold.
	IDs func() int
	// Expired is called when ids of a client expire early, and Refused when a client cannot have another id. heaviest has
	// the most ids. The lock of the shard is held, so they must not block.
	Expired func(client wire.Client, ids int)
	Refused func(client, heaviest wire.Client)
}

// weight lets a long transactional id count as several.
func weight(id string) int { return 1 + len(id)/256 }

// idle reports whether the id has no transaction that still has to end.
func (t *transaction) idle() bool { return t.state != Ongoing && !t.state.preparing() }

// makeRoom returns the tombstones that make room for a new id of a client, and false if there can be no room.
//
// Some programs, such as Flink, take a new id for each transaction and leave the old ones to expire after a week. So when
// a client has used its share, the shard lets ids expire early: the longest idle ones of the client that has the most.
// A flood of ids therefore displaces only its own. An id with an open transaction never expires.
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
	// The search looks at all ids, so it makes room for many at once.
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
