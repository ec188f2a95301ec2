package group

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/limit"
	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/wire"
)

const (
	// minReserve is the smallest reserve, and minOverdraft how much of it even the smallest group can use.
	minReserve   = 1 << 20
	minOverdraft = 64 << 10
	// A group with at most cheapItems is measured whenever it grows, and a larger one at most once in measurePause.
	cheapItems   = 1024
	measurePause = time.Second
	// sweepPause is the shortest time between two measurements of all groups.
	sweepPause = 5 * time.Second
	// loadPatience is how long new groups wait for other shards to be loaded.
	loadPatience = 5 * time.Second
)

var errNoRoom = wire.Errorf(kerr.PolicyViolation,
	"this client has no share of max.group.bytes left: delete unused groups of the client that the log of the broker names, or raise the setting")

// Room divides max.group.bytes between the clients of a broker. All its shards use the same one.
//
// Unlike an idle producer id, a committed offset cannot be dropped to make room: its consumer would skip or repeat records.
// So a client that has used its share gets no new groups. Its existing groups must go on, also if it was another program at
// the same address that used the share:
//
//  1. A group keeps the room of its largest size until it is deleted or expires. So members that have left can always
//     return. The room counts for the client that has enlarged it last, and the records of the group store both.
//  2. A group that cannot get more room can still double, for example for a new partition, or for a consumer whose
//     predecessor has not timed out yet. It takes that from a reserve of another quarter of the setting.
//
// Groups move with the leadership of their partition, and cannot be refused when they arrive. Say a client could fill half of the
// setting on each of three brokers. When two of them restart, the third would get one and a half times the setting. So:
//
//  3. The setting is for all partitions of which the broker has a replica. A broker that leads half of them hands out half
//     of the setting and of the reserve. Partitions thus bring their room along.
//  4. A client can still arrive with more than its share, for example if all its groups are in one partition. The excess
//     does not count against lighter clients.
//
// A fixed budget for each partition would be simpler. But with 50 partitions, no group could be larger than 1 % of the setting.
//
// It is safe for concurrent use. Lock order: shard, Room.
type Room struct {
	// Bytes returns max.group.bytes.
	Bytes func() int
	// Replicas returns how many partitions of `__consumer_offsets` have a replica on this broker, and their replication factor.
	Replicas func() (partitions, factor int)
	// Refused is called when a request of a client is refused, with the client that holds the most. It must not block.
	Refused func(client, heaviest wire.Client)

	mu              sync.Mutex
	shares, reserve limit.Shares[wire.Client]
	swept           time.Time
}

// account is what a group uses of the [Room].
type account struct {
	coordinator.Charge
	size     int // at the time measured, and what was admitted since
	measured time.Time
}

// overdraft returns the bytes that come from the reserve.
func (a account) overdraft() int { return max(a.size-a.Bytes, 0) }

// replace counts one account instead of another. The caller holds mu.
func (r *Room) replace(old, next account) {
	r.shares.Add(old.Client, -old.Bytes)
	r.reserve.Add(old.Client, -old.overdraft())
	r.shares.Add(next.Client, next.Bytes)
	r.reserve.Add(next.Client, next.overdraft())
}

// budget returns the part of the setting for a broker that leads a number of partitions. It is never less than with evenly
// spread leaders, so that a large group also fits on a broker that has only got its first partition back.
func (r *Room) budget(led int) int {
	total := r.Bytes()
	partitions, factor := r.Replicas()
	if led >= partitions {
		return total
	}
	return max(total/partitions*led, total/factor)
}

// grow returns the account after a client has added bytes to its group, and whether the client may do that. The broker leads
// led partitions.
func (r *Room) grow(a account, client wire.Client, bytes, led int, exists bool) (account, bool) {
	next := a
	next.size += bytes
	if next.size <= a.Bytes {
		return next, true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	total := r.budget(led)
	taken := account{Charge: coordinator.Charge{Client: client, Bytes: a.Bytes}}
	r.replace(a, taken) // the client must have a share for the whole group
	pays := r.shares.AllowsDespiteExcess(client, next.size-a.Bytes, total)
	r.replace(taken, a)
	if pays {
		next.Charge = coordinator.Charge{Client: client, Bytes: next.size}
		return next, true
	}
	return next, exists && next.overdraft() <= max(a.Bytes, minOverdraft) &&
		r.reserve.AllowsDespiteExcess(a.Client, next.overdraft()-a.overdraft(), max(total/4, minReserve))
}

// heaviest returns the client that holds the most.
func (r *Room) heaviest() wire.Client {
	r.mu.Lock()
	defer r.mu.Unlock()
	client, _ := r.shares.Heaviest()
	return client
}

// sweepDue reports whether all groups may be measured now.
func (r *Room) sweepDue(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := now.Sub(r.swept).Abs() >= sweepPause
	if due {
		r.swept = now
	}
	return due
}

// Admit decides whether a JoinGroup, SyncGroup, ConsumerGroupHeartbeat or OffsetCommit request may add to a group what it
// would, and counts that. Call it before the method that handles the request.
func (s *Service) Admit(groupID string, client wire.Client, clientID string, request kmsg.Request) *kerr.Error {
	room := s.cfg.Room
	if room == nil {
		return nil
	}
	var refusal *kerr.Error
	var at time.Time
	led := s.runtime.Count()
	admit := func(shard *Shard, now time.Time) coordinator.Result {
		refusal = shard.admit(groupID, client, clientID, request, led, now)
		at = now
		return coordinator.Result{}
	}
	isNew := false
	err := s.do(groupID, func(shard *Shard, now time.Time) coordinator.Result {
		isNew = shard.groups[groupID] == nil && new(group).growth(request, clientID, false) > 0
		if isNew {
			return coordinator.Result{}
		}
		return admit(shard, now)
	})
	if isNew {
		// The groups of a shard that is being loaded do not count yet, so the client may seem to have a share left.
		if s.runtime.Loading(loadPatience) {
			return kerr.CoordinatorLoadInProgress
		}
		err = s.do(groupID, admit)
	}
	if refusal != nil && room.sweepDue(at) {
		for _, p := range slices.Sorted(slices.Values(s.runtime.Partitions())) {
			_ = s.on(p, (*Shard).sweep) // a shard that is being loaded measures its groups anyway
		}
		err = s.do(groupID, admit)
	}
	if err != nil {
		return err
	}
	if refusal != nil {
		room.Refused(client, room.heaviest())
	}
	return refusal
}

func (s *Shard) admit(groupID string, client wire.Client, clientID string, request kmsg.Request, led int, now time.Time) *kerr.Error {
	g, exists := s.groups[groupID]
	if !exists {
		g = &group{id: groupID}
	}
	bytes := g.growth(request, clientID, false)
	if bytes <= 0 {
		return nil
	}
	a := s.accounts[groupID]
	if exists && (g.items() <= cheapItems || now.Sub(a.measured).Abs() >= measurePause) {
		a = s.measure(g, now)
	} else if !exists {
		bytes += g.size() - a.size // an earlier request may have failed, and left an account
	}
	next, ok := s.cfg.Room.grow(a, client, bytes, led, exists)
	if !ok && g.growth(request, clientID, true) > 0 {
		return errNoRoom
	}
	if !exists {
		next.measured = now
	}
	s.setAccount(groupID, next)
	return nil
}

// measure updates the size in the account of a group. A group whose records name no client gets the room that it needs.
func (s *Shard) measure(g *group, now time.Time) account {
	a := s.accounts[g.id]
	a.size = g.size()
	a.measured = now
	if a.Bytes == 0 {
		a.Bytes = a.size
	}
	s.setAccount(g.id, a)
	return a
}

// sweep measures all groups, and closes the accounts of requests that have not created their group.
func (s *Shard) sweep(now time.Time) coordinator.Result {
	for _, g := range s.groups {
		s.measure(g, now)
	}
	for id, a := range s.accounts {
		if s.groups[id] == nil && now.Sub(a.measured).Abs() >= sweepPause {
			s.setAccount(id, account{})
		}
	}
	return coordinator.Result{}
}

// setAccount replaces the account of a group. The zero value closes it.
func (s *Shard) setAccount(groupID string, a account) {
	room := s.cfg.Room
	if room == nil || s.unloaded {
		return
	}
	room.mu.Lock()
	room.replace(s.accounts[groupID], a)
	room.mu.Unlock()
	s.accounts[groupID] = a
	if a == (account{}) {
		delete(s.accounts, groupID)
	}
}

var _ coordinator.ChargingShard = (*Shard)(nil)

// Charge implements coordinator.ChargingShard.
func (s *Shard) Charge(key []byte) coordinator.Charge { return s.accounts[string(groupOf(key))].Charge }

// replayCharge takes the charge of a group from one of its records.
func (s *Shard) replayCharge(r coordinator.Record) {
	id := groupOf(r.Key)
	if a := s.accounts[string(id)]; r.Charge.Bytes > 0 && r.Charge != a.Charge {
		a.Charge = r.Charge
		s.setAccount(string(id), a)
	}
}

// groupOf returns the group id in a key. All kinds of keys have it after their version.
func groupOf(key []byte) []byte {
	if len(key) < 4 {
		return nil
	}
	return key[4:min(len(key), 4+int(binary.BigEndian.Uint16(key[2:])))]
}
